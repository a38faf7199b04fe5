internal import Primitives
package import SMTP

/// Recipient aliases, with the semantics of Postfix's virtual(5).
package struct AliasTable: Hashable, Sendable {
    package enum Failure: Error, Hashable, CustomStringConvertible {
        case loop(Address)
        case tooDeep, tooLarge, addressTooLong

        package var description: String {
            switch self {
            case .loop(let address): "forms a loop through \(address)"
            case .tooDeep: "is nested more than \(AliasTable.maximumDepth) deep"
            case .tooLarge: "expands to more than \(AliasTable.maximumAddresses) addresses"
            case .addressTooLong: "expands to an address that is too long"
            }
        }
    }

    /// The default of Postfix's `virtual_alias_expansion_limit`.
    package static let maximumAddresses = 1000
    package static let maximumDepth = 100

    /// The targets of each alias, keyed by `Address.lookupKey`. A key without a local part (`@example.com`) matches the whole
    /// domain, and such a target keeps the recipient's local part.
    private var entries: [String: [Address]] = [:]
    /// The characters that start an address extension, as `+` in `ann+news@example.com`.
    package var extensionDelimiters: [UInt8] = []

    package var isEmpty: Bool { entries.isEmpty }

    /// A canonical text form of the table, for comparing the configurations of nodes.
    package var canonicalText: String {
        entries.map { "\($0) \($1.map(\.description).joined(separator: ","))" }.sorted().joined(separator: "\n")
            + "\(extensionDelimiters)"
    }

    package subscript(name: Address) -> [Address]? {
        get { entries[name.lookupKey] }
        set { entries[name.lookupKey] = newValue }
    }

    /// Expands aliases recursively, without duplicates. An alias that lists itself as a target receives the mail too.
    package func expand(_ address: Address) throws(Failure) -> [Address] {
        guard !isEmpty, self.targets(of: address) != nil else { return [address] }
        var result: [Address] = []
        var (seen, unfinished) = (Set<String>(), Set<String>())
        func visit(_ address: Address, depth: Int) throws(Failure) {
            let key = address.lookupKey
            if unfinished.contains(key) { throw .loop(address) }
            guard seen.insert(key).inserted else { return }
            guard depth <= Self.maximumDepth else { throw .tooDeep }
            guard depth == 0 || address.bytes.count + 2 <= Address.Limit.path else { throw .addressTooLong }
            let targets = targets(of: address) ?? [address]
            if let own = targets.first(where: { $0.lookupKey == key }) {
                guard result.count < Self.maximumAddresses else { throw .tooLarge }
                result.append(own)
            } else {
                unfinished.insert(key)
            }
            for target in targets { try visit(target, depth: depth + 1) }
            unfinished.remove(key)
        }
        try visit(address, depth: 0)
        return result
    }

    /// Looks up the address, then the address without its extension, then its domain.
    private func targets(of address: Address) -> [Address]? {
        if let targets = self[address] { return targets.map { $0.completed(by: address) } }
        let (local, domain) = (address.localPart, address.bytes[address.atSignPosition...])
        if let start = local.dropFirst().firstIndex(where: extensionDelimiters.contains),
            local.first != UInt8(ascii: "\""),
            let targets = self[Address(parsed: Array(local[..<start] + domain))]
        {
            return targets.map { target in
                guard let first = target.localPart.first else { return target.completed(by: address) }
                if first == UInt8(ascii: "\"") { return target }
                return Address(
                    parsed: Array(target.localPart + local[start...] + target.bytes[target.atSignPosition...]))
            }
        }
        return self[Address(parsed: Array(domain))]?.map { $0.completed(by: address) }
    }
}

extension Address {
    /// The key for comparing addresses. It ignores case, quotes around the local part, and Unicode versus ASCII in the domain.
    package var lookupKey: String {
        let key = withASCIIDomain.description.lowercased()
        guard localPart.count > 2, localPart.first == UInt8(ascii: "\"") else { return key }
        return key.escapingScalars { $0 == "\"" ? "" : nil }
    }

    /// Completes a target such as `@example.com` with the local part of `other`. A whole address is returned unchanged.
    package func completed(by other: Address) -> Address {
        localPart.isEmpty ? Address(parsed: Array(other.localPart) + bytes) : self
    }

    /// Parses a whole address or `@example.com`.
    package init?(addressOrDomain text: String) {
        let isDomain = text.hasPrefix(bytes: "@")
        guard let parsed = try? Address(path: (isDomain ? "a" + text : text).utf8), parsed.hasDomain else { return nil }
        self.init(parsed: isDomain ? Array(parsed.bytes[parsed.atSignPosition...]) : parsed.bytes)
    }
}
