internal import SMTP

/// A case-insensitive filter for addresses and other short texts.
package struct SearchPattern: Sendable {
    private enum Kind { case whole, suffix, substring }

    private var kind = Kind.substring
    private let bytes: [UInt8]
    private let isASCII: Bool
    /// The canonical form of a whole address or domain.
    private var canonical: [UInt8]?

    package init(substring text: String) {
        bytes = Array(text.lowercased().utf8)
        isASCII = bytes.allSatisfy { $0 < 0x80 }
    }

    /// `ann@example.net` and `<>` match that address, `@example.net` that domain without its subdomains. Any other
    /// text matches as a substring.
    package init(address text: String) {
        self.init(substring: text)
        if text == "<>" {
            kind = .whole
        } else if let at = bytes.lastIndex(of: UInt8(ascii: "@")), at < bytes.count - 1 {
            kind = at == 0 ? .suffix : .whole
            canonical = Array(canonicalAddress(text).utf8)
        }
    }

    package func matches(_ text: String) -> Bool { matches(Array(text.utf8)) }

    func matches(_ original: [UInt8]) -> Bool {
        if let canonical {
            let isInternational = original.contains { $0 >= 0x80 }
            return matches(isInternational ? Array(canonicalAddress(original).utf8) : original, against: canonical)
        }
        // Skip Unicode case folding for an ASCII pattern: it allocates, and this runs for every message in the queue.
        let text = isASCII ? original : Array(String(decoding: original, as: UTF8.self).lowercased().utf8)
        return matches(text, against: bytes)
    }

    private func matches(_ text: [UInt8], against bytes: [UInt8]) -> Bool {
        let last = text.count - bytes.count
        guard last >= 0 else { return false }
        func occurs(at start: Int) -> Bool {
            bytes.indices.allSatisfy { lowercased(text[start + $0]) == bytes[$0] }
        }
        switch kind {
        case .whole: return last == 0 && occurs(at: 0)
        case .suffix: return occurs(at: last)
        case .substring: return (0...last).contains(where: occurs)
        }
    }
}
