internal import Primitives

/// One complete response of an IMAP server (RFC 3501 §7).
package enum IMAPResponse: Hashable, Sendable {
    package enum Status: String, Sendable {
        case ok = "OK", no = "NO", bad = "BAD", bye = "BYE", preauthenticated = "PREAUTH"
    }

    case continuation
    /// `tag` is `*` unless the response completes a command. `text` includes any `[CODE]`.
    case status(tag: String, Status, text: String)
    /// What follows the `*` of any other response.
    case data([IMAPValue])

    private static let maximumTextLength = 300

    /// Parses a line whose rest is free text, in which a brace announces no literal. Nil for any other line.
    init?(textLine line: ArraySlice<UInt8>) {
        guard line.first != UInt8(ascii: "+") else {
            self = .continuation
            return
        }
        let words = line.prefix(Self.maximumTextLength).split(separator: 0x20, maxSplits: 2)
            .map { String(decoding: $0, as: UTF8.self) }
        guard words.count > 1, let status = Status(rawValue: words[1].uppercased()) else { return nil }
        self = .status(tag: words[0], status, text: words.count > 2 ? words[2] : "")
    }

    /// The number in a response code such as `[UIDNEXT 7]`.
    func number(inCode name: String) -> UInt32? {
        guard case .status(_, .ok, let text) = self else { return nil }
        return text.uppercased().removing(prefix: "[\(name) ")?.split(atFirst: "]").flatMap { UInt32($0.before) }
    }

    /// The values after the name of a response such as `* SEARCH 2 3`; nil for other responses.
    func values(after name: String) -> [IMAPValue]? {
        guard case .data(let values) = self, values.first?.keyword == name else { return nil }
        return Array(values.dropFirst())
    }
}

/// Why a mailbox cannot be read, worded for the operator.
package struct IMAPError: Error, Hashable, Sendable {
    package let text: String
    /// Repeating such a login may lock the account.
    package let isLoginRefusal: Bool

    package init(_ text: String, isLoginRefusal: Bool = false) {
        self.text = text.truncated(toBytes: 400)
        self.isLoginRefusal = isLoginRefusal
    }
}
