internal import Primitives

/// An enhanced status code, `5.7.1` (RFC 3463).
package struct EnhancedCode: Hashable, Sendable, CustomStringConvertible {
    package var `class`: UInt8
    package var subject: UInt16
    package var detail: UInt16

    package init(_ class: UInt8, _ subject: UInt16, _ detail: UInt16) {
        self.class = `class`
        self.subject = subject
        self.detail = detail
    }

    package var description: String {
        guard `class` < 10, subject < 10, detail < 10 else { return "\(`class`).\(subject).\(detail)" }
        // Fast path for single digits: nearly all codes have them, and every message formats a few codes.
        return String(unsafeUninitializedCapacity: 5) { text in
            text[0] = 0x30 + UInt8(`class`)
            text[1] = 0x2e
            text[2] = 0x30 + UInt8(subject)
            text[3] = 0x2e
            text[4] = 0x30 + UInt8(detail)
            return 5
        }
    }

    /// Reads the code at the beginning of a reply's text, followed by a space or the end; nil when there is none.
    package init?(leading text: some Collection<UInt8>) {
        var numbers: [UInt16] = []
        var value: UInt16 = 0
        var digits = 0
        scan: for byte in text {
            switch byte {
            case 0x30...0x39 where digits < 3:
                value = value * 10 + UInt16(byte - 0x30)
                digits += 1
            case 0x2e where digits > 0 && numbers.count < 2:
                numbers.append(value)
                value = 0
                digits = 0
            case 0x20, 0x09: break scan
            default: return nil
            }
        }
        guard numbers.count == 2, digits > 0, [2, 4, 5].contains(numbers[0]) else { return nil }
        self.init(UInt8(numbers[0]), numbers[1], value)
    }
}

/// A reply of an SMTP server: to our clients, or from an upstream (RFC 5321 §4.2).
package struct Reply: Hashable, Sendable, CustomStringConvertible {
    /// Three digits, 200 to 599.
    package var code: Int
    package var enhanced: EnhancedCode?
    /// The text of all lines without codes, joined by `\n`; at most `Reply.maximumTextLength` bytes.
    package var text: [UInt8]

    /// The text of a peer's reply is truncated to this many bytes.
    package static let maximumTextLength = 2048

    package init(_ code: Int, _ enhanced: EnhancedCode? = nil, text: [UInt8]) {
        self.code = code
        self.enhanced = enhanced
        self.text = text
    }

    package init(_ code: Int, _ class: UInt8, _ subject: UInt16, _ detail: UInt16, _ text: String) {
        self.init(code, EnhancedCode(`class`, subject, detail), text: Array(text.utf8))
    }

    package var isPositive: Bool { code < 400 }
    package var isTransient: Bool { (400..<500).contains(code) }
    package var isPermanent: Bool { code >= 500 }

    /// `550 5.1.1 no such user`, on one line.
    package var description: String {
        let words = String(decoding: text, as: UTF8.self).replacing(bytes: "\n", with: " ")
        return "\(code) " + (enhanced.map { "\($0) " } ?? "") + words
    }
}

// How a client interprets an upstream's reply.
extension Reply {
    /// True for 2xx. Unlike `isPositive`, it is false for 354.
    package var isSuccess: Bool { code < 300 }

    /// Whether this reply to RCPT means that the transaction is full (RFC 5321 §4.5.3.1.10, which says to treat 552 as 452). Both
    /// codes can also mean a full disk or mailbox, which only the enhanced code can distinguish.
    package var indicatesFullTransaction: Bool {
        rejectsRecipientCount || enhanced == nil && (code == 452 || code == 552)
    }

    /// Whether the reply rejects the number of recipients, at any stage: by enhanced code X.5.3 (RFC 3463 §3.6), or in
    /// its text, as SES does after DATA (`554 Transaction failed: Recipient count exceeds 50`).
    package var rejectsRecipientCount: Bool {
        guard code >= 400 else { return false }
        if let enhanced, enhanced.subject == 5, enhanced.detail == 3 { return true }
        return Self.recipientLimitPhrases.contains { text.contains(words: $0) }
    }

    private static let recipientLimitPhrases = [
        "recipient count exceeds", "too many recipients", "number of recipients exceeds",
        "maximum number of recipients",
    ].map { Array($0.utf8) }

    /// Whether a rejection concerns the upstream or our access to it, rather than the message or its recipients. That
    /// is true of every rejection before MAIL, and of later ones that demand a login or TLS (530, 534, 535, 538: RFC
    /// 4954 §6, RFC 3207 §4).
    package func concernsUpstream(at stage: Stage) -> Bool {
        stage.isBeforeMail ? !isSuccess : [530, 534, 535, 538].contains(code)
    }

    /// Whether this is Postfix's rejection of the client's IP address. By default it comes only at RCPT (`smtpd_delay_reject`).
    package var deniesClientHost: Bool { text.contains(words: Array("client host rejected: access denied".utf8)) }

    /// Whether the text has an IP address in brackets, which is how providers name a client that they block or throttle.
    package var mentionsIPAddress: Bool {
        text.split(separator: UInt8(ascii: "["), omittingEmptySubsequences: false).dropFirst().contains { rest in
            let literal = rest.prefix { $0 != UInt8(ascii: "]") && $0 != UInt8(ascii: " ") }
            return IPAddress(withoutInterface: String(decoding: literal, as: UTF8.self)) != nil
        }
    }
}

extension [UInt8] {
    /// Whether the text contains `words`, ignoring case. `words` must be in lower case.
    fileprivate func contains(words: [UInt8]) -> Bool {
        guard count >= words.count else { return false }
        for start in 0...(count - words.count) {
            var index = 0
            while index < words.count, lowercased(self[start + index]) == words[index] { index += 1 }
            if index == words.count { return true }
        }
        return false
    }
}
