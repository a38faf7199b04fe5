package import Primitives
internal import SMTP

package struct IMAPFolder: Hashable, Sendable {
    package static let inbox = IMAPFolder(encodedName: Array("INBOX".utf8), isMarkedAsSpam: false)

    fileprivate static let otherUses = [
        "ALL", "ARCHIVE", "DRAFTS", "FLAGGED", "IMPORTANT", "NOSELECT", "SENT", "TRASH",
    ].map { "\\" + $0 }

    let encodedName: [UInt8]
    /// Whether it has the attribute `\Junk` (RFC 6154 §2).
    package let isMarkedAsSpam: Bool
    /// Whether an attribute shows that spam is not delivered to it.
    package var hasOtherUse = false

    /// The name, decoded from modified UTF-7 (RFC 3501 §5.1.3).
    package var name: String {
        let parts = String(decoding: encodedName, as: UTF8.self).split(bytes: "&", omittingEmptySubsequences: false)
        let decoded = parts.dropFirst().map { part in
            guard let (encoded, plain) = part.split(atFirst: "-") else { return "&" + part }
            let urlForm = encoded.replacing(bytes: "+", with: "-").replacing(bytes: ",", with: "_")
            guard !encoded.isEmpty, let bytes = Base64.decode(fromURL: urlForm) else { return "&" + plain }
            let units = stride(from: 1, to: bytes.count, by: 2).map { UInt16(bytes[$0 - 1]) << 8 | UInt16(bytes[$0]) }
            return String(decoding: units, as: UTF16.self) + plain
        }
        return (parts.first ?? "") + decoded.joined()
    }
}

package struct IMAPMessage: Hashable, Sendable {
    package let uid: UInt32
    /// By the server's clock.
    package let arrivedAt: WallTime?
    /// The header or the message, whichever was fetched.
    package let content: [UInt8]

    /// Nil without content, as when the server reports flags that another client has changed.
    fileprivate init?(_ response: IMAPResponse) {
        guard case .data(let values) = response, values.count == 3, values[1].keyword == "FETCH",
            case .list(let items) = values[2]
        else { return nil }
        func item(_ name: String) -> IMAPValue? {
            stride(from: 1, to: items.count, by: 2).first { items[$0 - 1].keyword?.hasPrefix(name) == true }.map {
                items[$0]
            }
        }
        guard let uid = item("UID")?.number, case .string(let content)? = item("BODY[") else { return nil }
        (self.uid, self.content) = (uid, content)
        arrivedAt = item("INTERNALDATE").flatMap { WallTime(internalDate: String(decoding: $0.bytes, as: UTF8.self)) }
    }
}

/// The results of a command. Servers may add responses that nobody asked for (RFC 3501 §5.2), which are ignored.
extension [IMAPResponse] {
    package var folders: [IMAPFolder] {
        compactMap { response in
            guard let values = response.values(after: "LIST"), values.count >= 3, case .list(let attributes) = values[0]
            else { return nil }
            return IMAPFolder(
                encodedName: values[2].bytes, isMarkedAsSpam: attributes.contains { $0.keyword == "\\JUNK" },
                hasOtherUse: attributes.contains { IMAPFolder.otherUses.contains($0.keyword ?? "") })
        }
    }

    package var uidValidity: UInt32? { compactMap { $0.number(inCode: "UIDVALIDITY") }.first }
    package var nextUID: UInt32? { compactMap { $0.number(inCode: "UIDNEXT") }.first }
    package var foundUIDs: [UInt32] { flatMap { $0.values(after: "SEARCH") ?? [] }.compactMap(\.number) }
    package var messages: [IMAPMessage] { compactMap { IMAPMessage($0) } }
}

extension WallTime {
    /// Parses ` 7-Jul-2026 02:44:25 -0700`.
    fileprivate init?(internalDate text: String) {
        let words = text.split(bytes: " ")
        guard words.count == 3, case let date = words[0].split(bytes: "-"), date.count == 3,
            let month = CivilTime.month(named: date[1]), let zone = Int16(words[2]),
            let local = WallTime(
                rfc3339: "\(date[2])-\("0\(month)".suffix(2))-\("0\(date[0])".suffix(2))T\(words[1]).000Z")
        else { return nil }
        self = local + .minutes(-Int64(zone / 100 * 60 + zone % 100))
    }
}
