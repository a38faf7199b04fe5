package import Primitives

/// Expands the macros in an SPF record as a receiving server would (RFC 7208 §7).
struct SPFMacros {
    var address: IPAddress
    /// The envelope sender.
    var sender: String
    var domain: String
    var helo: String

    func expand(_ text: String) -> String? {
        var output = ""
        var rest = text[...]
        while let character = rest.popFirst() {
            guard character == "%" else {
                output.append(character)
                continue
            }
            switch rest.popFirst() {
            case "%": output += "%"
            case "_": output += " "
            case "-": output += "%20"
            case "{":
                guard let end = rest.firstIndex(of: "}"), let value = value(of: rest[..<end]) else { return nil }
                output += value
                rest = rest[rest.index(after: end)...]
            default: return nil
            }
        }
        // A result that is too long for a domain name loses its leftmost labels (§7.3).
        var name = output[...]
        while name.utf8.count > 253, let dot = name.firstIndex(of: ".") { name = name[name.index(after: dot)...] }
        return String(name)
    }

    /// Expands a macro such as `ir`, `d2` or `l1r-`: a letter, then optionally a count of parts, `r` to reverse, and
    /// delimiters (§7.1).
    private func value(of macro: Substring) -> String? {
        guard let letter = macro.first, let value = value(of: letter) else { return nil }
        var rest = macro.dropFirst()
        let digits = rest.prefix(while: \.isNumber)
        rest = rest.dropFirst(digits.count)
        let isReversed = rest.first?.lowercased() == "r"
        if isReversed { rest = rest.dropFirst() }
        guard digits.isEmpty || Int(digits).map({ $0 > 0 }) == true, rest.allSatisfy({ ".-+,/_=".contains($0) }) else {
            return nil
        }
        var parts = value.split(omittingEmptySubsequences: false) { rest.isEmpty ? $0 == "." : rest.contains($0) }
        if isReversed { parts.reverse() }
        return parts.suffix(Int(digits) ?? parts.count).joined(separator: ".")
    }

    private func value(of letter: Character) -> String? {
        let at = sender.lastIndex(of: "@")
        switch letter.lowercased() {
        case "s": return sender
        case "l": return at.map { String(sender[..<$0]) } ?? "postmaster"
        case "o": return at.map { String(sender[sender.index(after: $0)...]) } ?? domain
        case "d": return domain
        case "i": return address.spfDottedForm
        case "h": return helo
        case "v": return if case .v4 = address { "in-addr" } else { "ip6" }
        // The `p` macro is discouraged, and "unknown" is a permitted expansion (§5.5, §7.3).
        case "p": return "unknown"
        default: return nil
        }
    }
}

extension IPAddress {
    /// The address's name in a reverse zone or a blocklist (RFC 5782 §2.1, §2.4).
    package func reverseLookupName(in zone: String) -> String {
        (spfDottedForm.split(bytes: ".").reversed() + [zone]).joined(separator: ".")
    }

    /// The address in the format of `%{i}`, in which the hexadecimal digits of an IPv6 address are separated by dots.
    fileprivate var spfDottedForm: String {
        guard case .v6(let high, let low, _) = self else { return description }
        return [high, low].flatMap { half in
            stride(from: 60, through: 0, by: -4).map { String(half >> UInt64($0) & 15, radix: 16) }
        }.joined(separator: ".")
    }
}
