internal import Platform
import Primitives
import Routing
import SMTP

extension Configuration {
    private static let maximumArchiveAddresses = 10
    private static let maximumAliasesFileSize = 16 << 20

    mutating func readAliases(_ section: ConfigurationSection) {
        if let value = section.value("aliases") { readAliases(value, at: section.path("aliases"), section.report) }
        if aliasesFile != nil, section.value("aliases") != nil {
            section.addError("aliasesFile", "conflicts with aliases: move those into the file")
        }
    }

    mutating func readArchiveAddresses(_ section: ConfigurationSection) {
        let archive = section.strings("archive", "a mail address") ?? []
        if archive.count > Self.maximumArchiveAddresses {
            section.addError(
                "archive", "expected at most \(Self.maximumArchiveAddresses) addresses, got \(archive.count)")
        }
        for item in archive {
            guard let address = Address(addressOrDomain: item.text), !address.localPart.isEmpty else {
                section.report.addError(item.path, item.value.position, "expected a mail address, got \"\(item.text)\"")
                continue
            }
            recipients.archive.append(address)
            if !recipients.permits(address) {
                section.report.addError(
                    item.path, item.value.position,
                    "\(address) may receive no mail; add it to recipients.allow, or remove it")
            }
        }
    }

    mutating func readRecipientDelimiter(_ section: ConfigurationSection) {
        guard let text = section.string("delimiter", "a character such as \"+\"") else { return }
        recipients.aliases.extensionDelimiters = Array(text.utf8)
        if !text.utf8.allSatisfy("+-=_.#~".utf8.contains) {
            section.addError("delimiter", "expected one or more of the characters + - = _ . # ~, got \"\(text)\"")
        }
    }

    mutating func readAliasesFile() -> [ConfigurationProblem] {
        guard let path = aliasesFile else { return [] }
        let report = ConfigurationReport()
        func problem(_ text: String) -> ConfigurationProblem {
            .init(path: "recipients.aliasesFile", line: 0, text: text)
        }
        do throws(JSON5Error) {
            switch readFile(path, limit: Self.maximumAliasesFileSize) {
            case .failure(let failure): return [problem("\(path) cannot be read: \(failure.text)")]
            case .success(let text): readAliases(try JSON5Reader.read(file: text), at: "", report)
            }
        } catch {
            report.addError("", error.position, error.text)
        }
        return report.errors.map { problem("\(path): \($0)") }
    }

    private mutating func readAliases(_ value: JSON5, at path: String, _ problems: ConfigurationReport) {
        guard let section = ConfigurationSection(anyKeysOf: value, at: path, problems),
            case .object(let members) = value.kind
        else { return }
        let expectation = "a mail address, or a domain such as \"@example.com\""
        func report(_ member: JSON5.Member, _ text: String) {
            section.report.addError(section.path(member.key), member.position, text)
        }
        func address(_ text: String, in member: JSON5.Member) -> Address? {
            // `*` is valid in an address, but an operator who writes `*@` here expects a pattern, so it is rejected.
            let address = text.hasPrefix(bytes: "*@") ? nil : Address(addressOrDomain: text)
            if address == nil { report(member, "expected \(expectation), got \"\(text)\"") }
            return address
        }
        var names: [(Address, JSON5.Member)] = []
        for member in members {
            guard let items = section.strings(in: member.value, at: section.path(member.key), expectation),
                let name = address(member.key, in: member)
            else { continue }
            if items.isEmpty { report(member, "expected at least one address, got none") }
            if recipients.aliases[name] != nil { report(member, "is listed twice; case does not matter") }
            recipients.aliases[name] = items.compactMap { address($0.text, in: member) }
            names.append((name, member))
        }
        let anyone = Address(parsed: Array("any-address@".utf8))
        for (name, member) in names {
            do {
                _ = try recipients.aliases.expand(name.completed(by: anyone))
            } catch {
                report(member, "the alias \(error)")
            }
        }
    }

    mutating func readAllowedRecipients(_ section: ConfigurationSection) {
        let expectation = "an address, a domain or a pattern such as \"*.example.com\""
        let items = section.strings("allow", expectation)
        if let last = items?.last, last.text.hasPrefix(bytes: "!") {
            section.addWarning(
                "allow",
                "\"\(last.text)\" excludes nothing: the first match decides, so put it before a wider item, such as \"*\""
            )
        }
        // An empty list would otherwise allow everyone.
        if items?.isEmpty == true, section.value("redirect") == nil {
            section.addError("allow", "expected at least one address or domain; omit the key to allow all recipients")
        }
        for item in items ?? [] {
            if item.text.unicodeScalars.contains(where: {
                $0.properties.isWhitespace || ",<>".unicodeScalars.contains($0)
            }) {
                section.report.addError(item.path, item.value.position, "expected \(expectation), got \"\(item.text)\"")
            }
            let pattern = item.text.removing(prefix: "!@").map { "!" + $0 } ?? item.text.removing(prefix: "@")
            recipients.allowed.append(Glob(pattern ?? item.text))
        }
    }

    mutating func readRedirect(_ section: ConfigurationSection) {
        guard let text = section.string("redirect", "a mail address") else { return }
        recipients.redirect = Address(addressOrDomain: text)
        if recipients.redirect?.localPart.isEmpty != false {
            section.addError("redirect", "expected a mail address, got \"\(text)\"")
        }
    }
}
