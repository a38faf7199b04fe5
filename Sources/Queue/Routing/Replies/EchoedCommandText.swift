package import SMTP

/// Text that a server may echo from Baton's commands: addresses, domains and the EHLO name. It must not influence the
/// classification: `<alerts@relay.example.com>: Sender address rejected` is not about relaying.
package struct EchoedCommandText: Sendable {
    /// Whole addresses and dotted names, in lower case, each with its neutral replacement.
    private var replacements: [(bytes: [UInt8], neutral: [UInt8])] = []
    /// A local part such as `user` is also an ordinary word, so it counts as echoed only in brackets or quotes, or
    /// before `...`.
    private var localParts: [[UInt8]] = []

    private static let neutralAddress = Array("x@x.y".utf8)
    private static let neutralName = Array("x.y".utf8)

    package init(addresses: [Address], names: [String]) {
        for address in addresses {
            replacements.append((address.bytes.map(lowercased), EchoedCommandText.neutralAddress))
            localParts.append(address.localPart.map(lowercased))
        }
        for name in addresses.map({ $0.domain.map(lowercased) }) + names.map({ $0.utf8.map(lowercased) })
        where name.contains(0x2e) {
            replacements.append((name, EchoedCommandText.neutralName))
        }
    }

    /// Replaces each echoed address or name in the text with a neutral one.
    package func removed(from text: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        result.reserveCapacity(text.count)
        var index = 0
        while index < text.count {
            if let (length, neutral) = echoedText(in: text, at: index) {
                result += neutral
                index += length
            } else {
                result.append(text[index])
                index += 1
            }
        }
        return result
    }

    private func echoedText(in text: [UInt8], at index: Int) -> (length: Int, neutral: [UInt8])? {
        guard index == 0 || !EchoedCommandText.isPartOfName(text[index - 1]) else { return nil }
        for (bytes, neutral) in replacements where EchoedCommandText.occurs(bytes, in: text, at: index) {
            let end = index + bytes.count
            let goesOn = end < text.count && EchoedCommandText.isPartOfName(text[end])
            // A trailing dot may be the end of the sentence rather than part of the name.
            let isEnd = !goesOn || text[end] == 0x2e && (end + 1 == text.count || text[end + 1] <= 0x20)
            // qmail and sendmail write `<address>... User unknown`.
            let isBeforeDots = text[end...].starts(with: [0x2e, 0x2e])
            if isEnd || isBeforeDots { return (bytes.count, neutral) }
        }
        for bytes in localParts where EchoedCommandText.occurs(bytes, in: text, at: index) {
            let end = index + bytes.count
            let isBeforeDots = text[end...].starts(with: [0x2e, 0x2e, 0x2e])
            let isEnclosed =
                index > 0 && end < text.count
                && EchoedCommandText.brackets.contains { $0.open == text[index - 1] && $0.close == text[end] }
            if isBeforeDots || isEnclosed { return (bytes.count, EchoedCommandText.neutralAddress) }
        }
        return nil
    }

    private static let brackets: [(open: UInt8, close: UInt8)] = [
        (0x3c, 0x3e), (0x28, 0x29), (0x5b, 0x5d), (0x22, 0x22), (0x27, 0x27), (0x60, 0x27),
    ]

    private static func occurs(_ bytes: [UInt8], in text: [UInt8], at index: Int) -> Bool {
        guard text.count - index >= bytes.count else { return false }
        for offset in bytes.indices where lowercased(text[index + offset]) != bytes[offset] { return false }
        return true
    }

    private static func isPartOfName(_ byte: UInt8) -> Bool {
        (0x30...0x39).contains(byte) || (0x61...0x7a).contains(lowercased(byte)) || byte == 0x2d || byte == 0x2e
            || byte == 0x40 || byte >= 0x80
    }
}
