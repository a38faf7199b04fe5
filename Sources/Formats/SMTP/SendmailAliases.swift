/// An aliases(5) file: `root: ann@example.com, bob`. Baton is a relay, so it does not deliver to programs or files.
package struct SendmailAliases {
    /// Why a file cannot be included.
    package struct ReadError: Error {
        let text: String

        package init(_ text: String) { self.text = text }
    }

    /// The result of expanding one address.
    package struct Expansion: Equatable {
        package var addresses: [String] = []
        /// Why the address is undeliverable, wholly or in part.
        package var failure: String?
        /// Targets that were skipped.
        package var warnings: [String] = []
    }

    private enum Target: Hashable {
        case address(String)
        /// `\name`, which is not expanded further.
        case user(String)
        case include(String)
        case discard
        case programOrFile(String)
    }

    /// Lines that were ignored, and why.
    package private(set) var warnings: [String] = []
    private var entries: [String: [Target]] = [:]
    private let localDomain, origin: String
    private let isHostName: (String) -> Bool

    /// - Parameters:
    ///   - domain: All its addresses are local.
    ///   - origin: Completes a name without an alias; nil for `domain`.
    ///   - isHostName: Whether a domain, in lower case, is a name of this host.
    package init(
        _ text: String = "", domain: String = "", origin: String? = nil,
        isHostName: @escaping (String) -> Bool = { _ in false }
    ) {
        (localDomain, self.origin, self.isHostName) = (domain.lowercased(), origin ?? domain, isHostName)
        for (number, line) in Self.logicalLines(text) {
            let parts = Self.split(line, at: ":")
            let name = Self.unquoted(parts[0])
            guard parts.count > 1, !name.isEmpty, let key = localPartIfOnThisHost(name)?.lowercased() else {
                warnings.append("line \(number) is ignored: expected a local name, a colon and addresses")
                continue
            }
            if entries.updateValue(Self.targets(parts.dropFirst().joined(separator: ":")), forKey: key) != nil {
                warnings.append("line \(number) replaces an earlier alias for \(key)")
            }
        }
    }

    package var names: [String] { entries.keys.sorted() }

    /// The local part of an address on this host; nil for any other address.
    package func localPartIfOnThisHost(_ address: String) -> String? {
        let parsed = Address(parsed: Array(address.utf8))
        let (name, domain) = (String(decoding: parsed.localPart, as: UTF8.self), parsed.domainKey)
        if ["", "localhost", localDomain].contains(domain) { return name }
        // A host may be named like the company's domain, whose mailboxes are elsewhere.
        return hasAlias(name) && domain != origin.lowercased() && isHostName(domain) ? name : nil
    }

    package func hasAlias(_ name: String) -> Bool { entries[Self.unquoted(name).lowercased()]?.isEmpty == false }

    /// Expands an address recursively. Each alias and included file is expanded only once, so alias loops terminate.
    package func expand(_ address: String, readFile: (String) throws(ReadError) -> String) -> Expansion {
        var result = Expansion()
        var seen: Set<Target> = []
        var pending = [Target.address(address)]
        while let target = pending.popLast() {
            guard seen.insert(target).inserted else { continue }
            switch target {
            case .address(let address):
                if let name = localPartIfOnThisHost(address) {
                    pending += targets(ofUser: name).reversed()
                } else {
                    result.addresses.append(address)
                }
            case .user(let name): result.addresses.append(localPartIfOnThisHost(name).map { "\($0)@\(origin)" } ?? name)
            case .include(let path):
                do throws(ReadError) {
                    pending += Self.lines(try readFile(path)).flatMap(Self.targets).reversed()
                } catch {
                    result.failure = "cannot include \(error.text)"
                }
            case .programOrFile(let text): result.warnings.append("cannot deliver to the program or file \(text)")
            case .discard: break
            }
        }
        if result.addresses.isEmpty, result.failure == nil, !seen.contains(.discard) {
            result.failure = result.warnings.popLast() ?? "the alias is a loop or an empty list"
        }
        return result
    }

    private func targets(ofUser name: String) -> [Target] {
        guard let targets = entries[Self.unquoted(name).lowercased()], !targets.isEmpty else { return [.user(name)] }
        // An alias that lists itself also delivers to the user.
        return targets.map { target in
            guard case .address(let address) = target, let own = localPartIfOnThisHost(address) else { return target }
            return own.lowercased() == name.lowercased() ? .user(own) : target
        }
    }
}

// MARK: Syntax

extension SendmailAliases {
    /// Splits the text into lines and removes comments. A `#` inside a word belongs to the address.
    private static func lines(_ text: String) -> [String] {
        text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).map { line in
            let parts = split(String(line), at: "#")
            let last = parts.firstIndex { $0.last.map { $0.isWhitespace || $0 == "," } ?? true } ?? parts.count - 1
            return parts[...last].joined(separator: "#")
        }
    }

    /// A line continues the previous one if it is indented or follows a backslash.
    private static func logicalLines(_ text: String) -> [(number: Int, text: String)] {
        var logical: [(number: Int, text: String)] = []
        var followsBackslash = false
        for (index, line) in lines(text).enumerated() where !line.allSatisfy(\.isWhitespace) {
            // An indented `name: target` is a new alias; as a continuation it would misdirect the previous one's mail.
            let parts = split(line, at: ":")
            let isDefinition = parts.count > 1 && parts[1].lowercased() != "include" && !parts[0].contains("|")
            let continues = followsBackslash || line.first?.isWhitespace == true && !isDefinition
            if !continues || logical.isEmpty { logical.append((index + 1, "")) }
            followsBackslash = line.hasSuffix("\\")
            logical[logical.count - 1].text += " " + line.dropLast(followsBackslash ? 1 : 0)
        }
        return logical
    }

    private static func targets(_ list: String) -> [Target] {
        split(list, at: ",").flatMap { item -> [Target] in
            let text = unquoted(item)
            if text == "/dev/null" { return [.discard] }
            if text.hasPrefix("|") || text.hasPrefix("/") { return [.programOrFile(text)] }
            if text.lowercased().hasPrefix(":include:") { return [.include(unquoted(String(text.dropFirst(9))))] }
            // Like Postfix, accept spaces in place of commas.
            return MailboxList.addresses(in: (text.contains("@") ? text : item).utf8)
                .flatMap { split($0, at: " ") }
                .map { $0.hasPrefix("\\") ? .user(String($0.dropFirst())) : .address($0) }
        }
    }

    /// Splits outside quotes, parentheses and brackets; returns at least one part.
    private static func split(_ text: String, at separator: Unicode.Scalar) -> [String] {
        let pairs: [Unicode.Scalar: Unicode.Scalar] = ["\"": "\"", "(": ")", "[": "]"]
        var parts = [""]
        var closer: Unicode.Scalar?
        var isEscaped = false
        for scalar in text.unicodeScalars {
            if closer == nil, scalar == separator {
                parts.append("")
                continue
            }
            parts[parts.count - 1].unicodeScalars.append(scalar.properties.isWhitespace ? " " : scalar)
            if !isEscaped { closer = scalar == closer ? nil : closer ?? pairs[scalar] }
            isEscaped = !isEscaped && scalar == "\\"
        }
        return parts
    }

    /// Removes surrounding spaces and one pair of quotes.
    private static func unquoted(_ text: String) -> String {
        let bytes = Array(text.utf8.drop { $0 == 0x20 }.reversed().drop { $0 == 0x20 }.reversed())
        let isQuoted = bytes.count > 1 && bytes.first == UInt8(ascii: "\"") && bytes.last == bytes.first
        return String(decoding: isQuoted ? bytes.dropFirst().dropLast() : bytes[...], as: UTF8.self)
    }
}
