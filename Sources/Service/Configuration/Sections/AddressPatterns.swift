import Primitives
import Routing
package import SMTP

/// A list of addresses and patterns with `*`, in which the first match decides. It is indexed, because it can be long.
package struct AddressPatterns: Hashable, Sendable {
    private let globs: [Glob]
    /// The positions of the items that start with `!`.
    private let exceptions: Set<Int>
    /// The positions of addresses by their text, and of patterns by their fixed ending, such as `@example.com`.
    private var positions: [String: [Int]] = [:]

    package init(_ items: [String]) {
        let patterns = items.map { ($0.removing(prefix: "!") ?? $0).lowercased() }
        globs = patterns.map(Glob.init)
        exceptions = Set(items.indices.filter { items[$0].hasPrefix(bytes: "!") })
        for (index, pattern) in patterns.enumerated() {
            func isFixed(_ text: String) -> Bool { !text.contains(bytes: "*") && !text.contains(bytes: "?") }
            positions[isFixed(pattern) ? pattern : pattern.domainSuffixes.first(where: isFixed) ?? "", default: []]
                .append(
                    index)
        }
    }

    /// Turns an item of the configuration, which may be a domain, into a pattern for addresses; nil if it is malformed.
    package static func pattern(_ item: String) -> String? {
        let sign = item.hasPrefix(bytes: "!") ? "!" : ""
        let text = item.removing(prefix: "!") ?? item
        let (local, domain) = text.split(atLast: "@") ?? ("", text)
        guard !domain.isEmpty, !domain.hasPrefix(bytes: "."),
            !text.contains(where: { $0.isWhitespace || ",;<>\"".contains($0) })
        else { return nil }
        let address = Address(parsed: Array("\(local.isEmpty ? "*" : local)@\(domain)".utf8))
        return sign + address.withASCIIDomain.description
    }

    package func firstIndex(matching address: String) -> Int? {
        guard !globs.isEmpty else { return nil }
        let key = address.lowercased()
        return ([key] + key.domainSuffixes).compactMap { positions[$0]?.first { globs[$0].matches(key.utf8) } }.min()
    }

    /// Whether the first item that matches the address is not an exception. Ignores case and quoting.
    package func contains(_ address: Address) -> Bool {
        let text = address.withASCIIDomain.description.filter { $0 != "\"" && $0 != "\\" }
        return firstIndex(matching: text).map { !exceptions.contains($0) } ?? false
    }
}

extension String {
    /// The suffixes that start at an `@` or a dot, longest first, followed by the empty suffix.
    package var domainSuffixes: [String] {
        let bytes = Array(utf8)
        return bytes.indices.filter { bytes[$0] == UInt8(ascii: "@") || bytes[$0] == UInt8(ascii: ".") }
            .map { String(decoding: bytes[$0...], as: UTF8.self) } + [""]
    }
}
