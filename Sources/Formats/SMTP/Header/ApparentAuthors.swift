internal import Primitives

/// What mail programs may show as the author of a malformed message, besides the addresses that `Originators` finds.
package struct ApparentAuthors: Sendable {
    /// The addresses in all From fields before the empty line, and those that stand unquoted in place of a display name.
    package private(set) var addresses: [Address] = []
    /// Why the author is unknown; nil if it is known.
    package private(set) var doubt: String?

    /// Many programs skip a line that is no field, so this does too.
    ///
    /// - Parameter isWhole: Whether `content` is the whole message, and not only its start.
    package init(ofStuffed content: [UInt8], isWhole: Bool) {
        var reader = HeaderReader(content, in: content.indices, lineEndings: .crlf)
        while let field = reader.next() {
            guard field.isValid, field.name.count <= 5,
                ["from", ".from"].contains(String(lowercasing: content[field.name]))
            else { continue }
            let entries = MailboxList.entries(in: content[field.value])
            let found = entries.map { Address(parsed: $0.address) }.filter(\.hasDomain)
            if found.isEmpty { doubt = "its From field has no address" }
            addresses += found + entries.flatMap { ApparentAuthors.unquotedAddresses(in: $0.displayName) }
        }
        if !isWhole, reader.bodyStart == nil { doubt = "no empty line ends its header" }
    }

    /// A name such as `Ann @ Shop` has no address, because `Shop` is no domain.
    private static func unquotedAddresses(in name: [UInt8]) -> [Address] {
        var (plain, isQuoted, isEscaped) = ([UInt8](), false, false)
        for byte in name {
            if !isEscaped, byte == 0x22 { isQuoted.toggle() }
            // A quoted local part still makes an address with the `@` after it.
            plain.append(isQuoted || byte == 0x22 ? UInt8(ascii: "_") : byte)
            isEscaped = isQuoted && !isEscaped && byte == 0x5c
        }
        // An encoded word is shown as a name (RFC 2047 §5), although some senders leave `@` in it.
        return plain.split(separator: 0x20).filter {
            !$0.starts(with: "=?".utf8) || !$0.reversed().starts(with: "=?".utf8)
        }
        .compactMap(address(inWord:))
    }

    /// Ignores the punctuation around an address. `app@1.2.3` and `@ann@social.example` are none.
    private static func address(inWord word: ArraySlice<UInt8>) -> Address? {
        let punctuation = "'[](){}<>:;,.!?*“”„‘’«»".unicodeScalars
        let text = String(decoding: word, as: UTF8.self).trimmingScalars { punctuation.contains($0) }
        let address = Address(parsed: Array((text.removing(prefix: "mailto:") ?? text).utf8))
        guard address.hasDomain, !text.hasPrefix("@"), let (_, top) = address.domainKey.split(atLast: ".") else {
            return nil
        }
        return top.contains(where: \.isLetter) ? address : nil
    }
}
