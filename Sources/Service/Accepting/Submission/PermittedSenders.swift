internal import Primitives
internal import Routing
package import SMTP

/// The `senders` of a user or API key: addresses, domains, or patterns of either with `*`.
package struct PermittedSenders {
    private let patterns: [String]

    package init(_ patterns: [String]) { self.patterns = patterns }

    /// Whether this sender is permitted. The null sender always is.
    package func contains(_ sender: Address?) -> Bool {
        guard let sender else { return true }
        return matches(sender) { pattern, address in
            pattern.hasDomain
                ? Glob(pattern.description).matches(address.bytes) : Glob(pattern.description).matches(address.domain)
        }
    }

    /// Whether no permitted sender is in this author's domain. Such mail must not get the domain's DKIM signature.
    package func isForeignDomain(_ author: Address) -> Bool {
        !matches(author) { Glob($0.hasDomain ? $0.domainKey : $0.description).matches($1.domain) }
    }

    /// Nil if there is one From field, and every address in From and Sender is permitted.
    ///
    /// - Parameter name: The subject of the reply's sentence, such as "The key shop".
    func rejection(of originators: Originators, by name: String) -> Reply? {
        if let reason = originators.ambiguityReason {
            return Reply(553, 5, 7, 1, "The author of the message cannot be verified: \(reason)")
        }
        guard let foreign = (originators.authors + originators.senders).first(where: { !contains($0) }) else {
            return nil
        }
        return Reply(553, 5, 7, 1, "\(name) may not send as \(foreign.abbreviated)".printableASCII)
    }

    /// Nil unless mail programs may show an author who is not permitted, or one without an address.
    func rejection(of apparent: ApparentAuthors, by name: String) -> Reply? {
        guard !patterns.contains("*") else { return nil }
        if let doubt = apparent.doubt {
            return Reply(553, 5, 7, 1, "The author of the message cannot be verified: \(doubt)")
        }
        return apparent.addresses.first { !contains($0) }.map {
            Reply(
                553, 5, 7, 1,
                "\(name) may not send as \($0.abbreviated); if it is only a name, put it in quotes".printableASCII)
        }
    }

    private func matches(_ address: Address, by test: (_ pattern: Address, Address) -> Bool) -> Bool {
        if patterns.contains("*") { return true }
        // Reject an ambiguous address such as `a@bank.example@shop.example`, because parsers disagree on its domain.
        guard (try? Address(path: address.bytes, isLenient: true))?.domain == address.domain else { return false }
        let ascii = address.withASCIIDomain
        return patterns.lazy.map { Address(parsed: Array($0.utf8)) }.contains {
            test($0, address) || test($0.withASCIIDomain, ascii)
        }
    }
}

extension Address {
    /// The address truncated for replies and logs, because one from a header can have any length.
    package var abbreviated: String { String(decoding: bytes.characterSafePrefix(Limit.path), as: UTF8.self) }
}

extension String {
    /// Shortened, and safe to include in an SMTP reply.
    package var printableASCII: String {
        String(decoding: utf8.prefix(300).map { (0x20..<0x7f).contains($0) ? $0 : 0x3f }, as: UTF8.self)
    }
}
