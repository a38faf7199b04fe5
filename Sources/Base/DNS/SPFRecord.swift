package import Primitives

/// A parsed SPF record: a TXT record starting with `v=spf1` that lists a domain's authorized senders (RFC 7208 §4.6,
/// §5, §6).
package struct SPFRecord: Hashable, Sendable {
    package enum Qualifier: Character, Hashable, Sendable { case pass = "+", fail = "-", softFail = "~", neutral = "?" }

    package enum Mechanism: Hashable, Sendable {
        case all
        case include(String)
        /// A nil domain means the record's own. `v4` and `v6` are the prefix lengths that an address must match.
        case a(String?, v4: Int, v6: Int)
        case mx(String?, v4: Int, v6: Int)
        case ptr(String?)
        case ip(AddressRange)
        case exists(String)
    }

    package struct Term: Hashable, Sendable {
        package var qualifier: Qualifier
        package var mechanism: Mechanism
        /// The term as written in the record.
        package var text: String
    }

    /// A syntax error, which invalidates the whole record: receivers treat it as a permanent error (§4.6).
    package struct Malformed: Error, Hashable, Sendable {
        package var term: String
    }

    package private(set) var terms: [Term] = []
    package private(set) var redirect: String?

    /// Whether a TXT record is an SPF record (§4.5).
    package static func isSPFRecord(_ text: String) -> Bool {
        let text = text.lowercased()
        return text == "v=spf1" || text.hasPrefix("v=spf1 ")
    }

    package init(_ text: String) throws(Malformed) {
        for word in text.split(separator: " ").dropFirst() {
            if let equals = word.firstIndex(of: "="), word[..<equals].allSatisfy(Self.isNameCharacter) {
                // `exp=` and unknown modifiers do not affect the result (§6).
                guard word[..<equals].lowercased() == "redirect" else { continue }
                guard redirect == nil else { throw Malformed(term: String(word)) }
                redirect = String(word[word.index(after: equals)...])
            } else {
                terms.append(try Self.parseTerm(word))
            }
        }
    }

    private static func isNameCharacter(_ character: Character) -> Bool {
        character.isASCII && (character.isLetter || character.isNumber || "-_.".contains(character))
    }

    private static func parseTerm(_ word: Substring) throws(Malformed) -> Term {
        let qualifier = word.first.flatMap(Qualifier.init)
        let rest = qualifier == nil ? word : word.dropFirst()
        let name = rest.prefix { $0 != ":" && $0 != "/" }
        let argument = rest.dropFirst(name.count)
        guard let mechanism = parseMechanism(name.lowercased(), argument) else { throw Malformed(term: String(word)) }
        return Term(qualifier: qualifier ?? .pass, mechanism: mechanism, text: String(word))
    }

    private static func parseMechanism(_ name: String, _ argument: Substring) -> Mechanism? {
        let value = argument.first == ":" && argument.count > 1 ? String(argument.dropFirst()) : nil
        switch name {
        case "all": return argument.isEmpty ? .all : nil
        case "include": return value.map { .include($0) }
        case "exists": return value.map { .exists($0) }
        case "ptr": return argument.isEmpty || value != nil ? .ptr(value) : nil
        case "ip4", "ip6":
            guard let range = value.flatMap({ AddressRange($0) }) else { return nil }
            if case .v4 = range.base { return name == "ip4" ? .ip(range) : nil }
            return name == "ip6" ? .ip(range) : nil
        case "a", "mx":
            guard let (domain, v4, v6) = parseDomainAndPrefixLengths(argument) else { return nil }
            return name == "a" ? .a(domain, v4: v4, v6: v6) : .mx(domain, v4: v4, v6: v6)
        default: return nil
        }
    }

    /// Parses `:domain/24//64`, in which each part is optional (§5.6).
    private static func parseDomainAndPrefixLengths(_ argument: Substring) -> (domain: String?, v4: Int, v6: Int)? {
        let parts = argument.split(separator: "/", omittingEmptySubsequences: false)
        let lengths: (Substring?, Substring?)
        switch parts.count {
        case 1: lengths = (nil, nil)
        case 2: lengths = (parts[1], nil)
        case 3 where parts[1].isEmpty: lengths = (nil, parts[2])
        case 4 where parts[2].isEmpty: lengths = (parts[1], parts[3])
        default: return nil
        }
        guard let v4 = lengths.0.map({ Int($0) }) ?? 32, let v6 = lengths.1.map({ Int($0) }) ?? 128,
            (0...32).contains(v4), (0...128).contains(v6)
        else { return nil }
        if parts[0].isEmpty { return (nil, v4, v6) }
        guard parts[0].first == ":", parts[0].count > 1 else { return nil }
        return (String(parts[0].dropFirst()), v4, v6)
    }
}
