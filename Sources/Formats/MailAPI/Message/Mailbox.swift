internal import Primitives
package import SMTP

/// An address with an optional display name (RFC 5322 §3.4).
package struct Mailbox: Hashable, Sendable {
    /// The limits in bytes for a display name, and for a whole mailbox as it is written.
    private static let maximumNameBytes = 1024
    private static let maximumTextBytes = 8 * maximumNameBytes
    private static let maximumListLength = 100_000

    package private(set) var name = ""
    package let address: Address

    /// - Parameter field: The name of the request field, for error messages.
    init(name: String = "", address text: String, _ field: String) throws(RequestError) {
        do throws(PathError) {
            address = try Address(path: text.trimmingScalars { $0 == " " }.utf8, isLenient: true)
        } catch {
            throw .invalidAddress(text, field)
        }
        guard !address.domain.isEmpty else { throw .invalidAddress(text, field) }
        try setName(name, field)
    }

    mutating func setName(_ new: String, _ field: String) throws(RequestError) {
        name = try HeaderText.unfolded(new, field, limit: Mailbox.maximumNameBytes)
    }

    /// Parses a list such as `"Ann, A." <ann@example.com>, bob@example.com`.
    static func parseList(_ text: String, _ field: String) throws(RequestError) -> [Mailbox] {
        var mailboxes: [Mailbox] = []
        var rest = Array(try HeaderText.unfolded(text, field, limit: .max).utf8)[...]
        while let start = rest.firstIndex(where: { $0 != 0x20 && $0 != 0x09 && $0 != 0x2c }) {
            let item = MailboxList.firstItem(in: rest[start...].prefix(maximumTextBytes + 1))
            guard item.text.count <= maximumTextBytes else { throw .tooLong(field, limit: maximumTextBytes) }
            rest = rest[item.text.endIndex...]
            // An empty group, such as `undisclosed-recipients:;`, adds no mailbox.
            if item.addresses.isEmpty, item.text.contains(0x3a), item.text.last(where: { $0 != 0x20 }) == 0x3b {
                continue
            }
            guard item.addresses.count == 1 else {
                throw .invalidAddress(String(decoding: item.text, as: UTF8.self), field)
            }
            let name = String(decoding: unquoted(item.name), as: UTF8.self).trimmingBlanks
            mailboxes.append(
                try Mailbox(
                    name: name.isEmpty ? "" : EncodedWordDecoder.decoded(name), address: item.addresses[0], field))
        }
        return mailboxes
    }

    static func parseList(_ texts: [String], _ field: String) throws(RequestError) -> [Mailbox] {
        var mailboxes: [Mailbox] = []
        for text in texts {
            mailboxes += try parseList(text, field)
            guard mailboxes.count <= maximumListLength else {
                throw RequestError(.tooLarge, field, "has more than \(maximumListLength) addresses")
            }
        }
        return mailboxes
    }

    /// Parses exactly one mailbox; nil if the text is missing or empty.
    static func parseSingle(_ text: String?, _ field: String) throws(RequestError) -> Mailbox? {
        guard var text, !text.isEmpty else { return nil }
        // Only one mailbox is expected, so the comma in `Acme, Inc. <shop@example.com>` is part of the name.
        if text.utf8.contains(0x2c), let (name, rest) = text.split(atFirst: "<"),
            !name.utf8.contains(where: "@\"".utf8.contains)
        {
            text = "\(name.doubleQuoted)<\(rest)"
        }
        let found = try parseList(text, field)
        guard found.count == 1 else {
            throw RequestError(.malformed, field, "expected one mail address, got \(found.count)")
        }
        return found[0]
    }

    /// The mailbox as it is written in a header field, before it is encoded as ASCII.
    var text: String {
        guard !name.isEmpty else { return address.description }
        let isWord = name.utf8.allSatisfy { $0 == 0x20 || isAtomText($0) }
        return "\(isWord ? name : name.doubleQuoted) <\(address)>"
    }
}

extension String {
    var trimmingBlanks: String { trimmingScalars(where: \.properties.isWhitespace) }
}
