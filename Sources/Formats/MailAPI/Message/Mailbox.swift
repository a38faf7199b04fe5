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
        for piece in splitAtCommas(Array(try HeaderText.unfolded(text, field, limit: .max).utf8)) {
            guard piece.count <= maximumTextBytes else { throw .tooLong(field, limit: maximumTextBytes) }
            let addresses = MailboxList.addresses(in: piece)
            // An empty group, such as `undisclosed-recipients:;`, adds no mailbox.
            if addresses.isEmpty, piece.contains(0x3a), piece.last(where: { $0 != 0x20 }) == 0x3b { continue }
            guard addresses.count == 1 else { throw .invalidAddress(String(decoding: piece, as: UTF8.self), field) }
            var name = ""
            if let angle = end(ofName: piece) {
                name = EncodedWordDecoder.decoded(
                    String(decoding: unquoted(piece[..<angle]), as: UTF8.self).trimmingBlanks)
            }
            mailboxes.append(try Mailbox(name: name, address: addresses[0], field))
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

    /// Splits a list at the commas that separate its mailboxes.
    private static func splitAtCommas(_ text: [UInt8]) -> [[UInt8]] {
        var pieces: [[UInt8]] = [[]]
        var scan = QuotingState()
        for byte in text {
            if scan.consume(byte), byte == 0x2c { pieces.append([]) } else { pieces[pieces.count - 1].append(byte) }
        }
        return pieces.filter { $0.contains { $0 != 0x20 && $0 != 0x09 } }
    }

    private static func end(ofName piece: [UInt8]) -> Int? {
        var scan = QuotingState()
        return piece.firstIndex { byte in
            let isPlain = scan.isAtTopLevel
            _ = scan.consume(byte)
            return byte == 0x3c && isPlain
        }
    }

    /// The mailbox as it is written in a header field, before it is encoded as ASCII.
    var text: String {
        guard !name.isEmpty else { return address.description }
        let isWord = name.utf8.allSatisfy { $0 >= 0x80 || $0 == 0x20 || isAtomCharacter($0) }
        return "\(isWord ? name : name.doubleQuoted) <\(address)>"
    }

    /// Whether the byte may appear in an atom (RFC 5322 §3.2.3).
    private func isAtomCharacter(_ byte: UInt8) -> Bool {
        switch byte {
        case 0x30...0x39, 0x41...0x5a, 0x61...0x7a: true
        default: "!#$%&'*+-/=?^_`{|}~".utf8.contains(byte)
        }
    }
}

/// Tracks whether a position in a list of mailboxes is inside a quoted string, a comment or angle brackets.
private struct QuotingState {
    private var isQuoted = false
    private var isEscaped = false
    private var isInAngle = false
    private var commentDepth = 0

    var isAtTopLevel: Bool { !isQuoted && commentDepth == 0 && !isInAngle }

    /// Advances by one byte, and returns whether it is outside quotes, comments and angle brackets.
    mutating func consume(_ byte: UInt8) -> Bool {
        if isEscaped {
            isEscaped = false
            return false
        }
        switch byte {
        case 0x5c where isQuoted || commentDepth > 0: isEscaped = true
        case 0x22 where commentDepth == 0: isQuoted.toggle()
        case 0x28 where !isQuoted: commentDepth += 1
        case 0x29 where !isQuoted && commentDepth > 0: commentDepth -= 1
        case 0x3c where isAtTopLevel: isInAngle = true
        case 0x3e where isInAngle && !isQuoted: isInAngle = false
        default: return isAtTopLevel
        }
        return false
    }
}

extension String {
    var trimmingBlanks: String { trimmingScalars(where: \.properties.isWhitespace) }
}
