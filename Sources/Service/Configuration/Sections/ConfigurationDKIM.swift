internal import Platform
import Routing
import SMTP

extension Configuration {
    /// An entry of the `dkim` section: one signing key.
    package struct DKIM: Hashable, Sendable {
        /// The signing domain, in lower case.
        package var domain: String
        package var selector: String
        package var keyFile: String
        package var signsSubdomains = false
        /// The lower-case names of the header fields to leave out of the signature.
        package var unsignedFields: [String] = []
    }

    /// Each signature costs the receiver a DNS lookup, and some receivers check only the first few.
    private static let maximumKeysPerDomain = 4

    mutating func readDKIM(_ file: ConfigurationSection, _ directory: String) {
        guard let items = file.list("dkim") else { return }
        let keys = ["domain", "selector", "keyFile", "subdomains", "unsignedFields"]
        var selectors: [String: Set<String>] = [:]
        for item in items {
            guard let entry = ConfigurationSection(item.value, at: item.path, keys: keys, file.report) else { continue }
            readDKIM(entry: entry, &selectors, directory)
        }
    }

    /// - Parameter selectors: The selectors of the earlier entries, by domain.
    private mutating func readDKIM(
        entry: ConfigurationSection, _ selectors: inout [String: Set<String>], _ directory: String
    ) {
        let name = "the From domain to sign for, such as \"example.net\""
        let selector = "a name of your choice, such as \"baton1\": the key is published at SELECTOR._domainkey.DOMAIN"
        for (key, meaning) in [
            ("domain", name), ("selector", selector), ("keyFile", "create one with: baton dkim keygen"),
        ] where entry.value(key) == nil {
            entry.addError(key, "missing: \(meaning)")
        }
        let given = (entry.string("domain", name), entry.string("selector", selector), entry.string("keyFile"))
        guard let domain = given.0?.lowercased(), let selector = given.1, let file = given.2 else { return }
        if !isDomainName(domain) {
            entry.addError(
                "domain", "expected \(name), got \"\(domain)\"; write international names in their xn--… form")
        }
        if !isDomainName(selector) {
            entry.addError("selector", "expected letters, digits, hyphens and dots, got \"\(selector)\"")
        }
        if !selectors[domain, default: []].insert(selector).inserted {
            entry.addError("selector", "\"\(selector)\" is listed twice for \(domain): each key needs its own selector")
        } else if selectors[domain]?.count == Configuration.maximumKeysPerDomain + 1 {
            entry.addError(
                "domain",
                "\(domain) has more than \(Configuration.maximumKeysPerDomain) keys; "
                    + "every key signs each message, so remove some")
        }
        var result = DKIM(domain: domain, selector: selector, keyFile: resolve(file, directory))
        result.signsSubdomains = entry.boolean("subdomains") ?? false
        for field in entry.strings("unsignedFields", "the name of a header field such as \"Date\"") ?? [] {
            let name = field.text.lowercased()
            if name == "from" {
                entry.report.addError(
                    field.path, field.value.position, "From must be signed; a signature without it is invalid")
            } else if !SignedFields.names.contains(name) {
                let known = SignedFields.names.dropFirst().joined(separator: ", ")
                entry.report.addError(
                    field.path, field.value.position,
                    "\"\(field.text)\" is never signed; the signed fields are: \(known)")
            }
            result.unsignedFields.append(name)
        }
        warnOfReplacedFields(result, entry)
        dkim.append(result)
    }

    package var fieldsReplacedByUpstreams: [String] { sesUpstream == nil ? [] : Upstream.fieldsReplacedBySES }

    private var sesUpstream: Upstream? { upstreams.first(where: \.isAmazonSES) }

    private func warnOfReplacedFields(_ key: DKIM, _ entry: ConfigurationSection) {
        guard let upstream = sesUpstream, !fieldsReplacedByUpstreams.allSatisfy(key.unsignedFields.contains) else {
            return
        }
        entry.addWarning(
            "unsignedFields",
            "\(upstream.name) is Amazon SES, which replaces Date and Message-ID and so breaks the signature: set "
                + "unsignedFields: [\"Date\", \"Message-ID\"]")
    }

    /// Reads the DKIM keys. An unusable key is an error, because mail would be sent unsigned and be treated as spam.
    mutating func readDomainKeys() -> (errors: [ConfigurationProblem], warnings: [ConfigurationProblem]) {
        var keys: [DomainKey] = []
        var errors: [ConfigurationProblem] = []
        var warnings: [ConfigurationProblem] = []
        for (index, entry) in dkim.enumerated() {
            let place = "dkim[\(index)].keyFile"
            do throws(SecretFile.Refusal) {
                let key = try entry.readKey()
                if key.kind == .rsa, key.bits < 2048 {
                    let text =
                        "\(entry.keyFile) is an RSA key of \(key.bits) bits; use 2048, "
                        + "because some receivers do not trust shorter keys"
                    warnings.append(ConfigurationProblem(path: place, line: 0, text: text))
                }
                var domainKey = DomainKey(domain: entry.domain, selector: entry.selector, key: key)
                domainKey.signsSubdomains = entry.signsSubdomains
                domainKey.unsignedFields = entry.unsignedFields
                keys.append(domainKey)
            } catch {
                errors.append(ConfigurationProblem(path: place, line: 0, text: error.text))
            }
        }
        domainKeys = DomainKeys(keys)
        return (errors, warnings)
    }
}

extension Configuration.DKIM {
    fileprivate func readKey() throws(SecretFile.Refusal) -> SigningKey {
        if let problem = SecretFile.problem(of: keyFile) { throw SecretFile.Refusal(text: problem) }
        guard let pem = SmallFile.read(keyFile) else {
            throw SecretFile.Refusal(text: "\(keyFile) is larger than \(SmallFile.limit) bytes: expected a private key")
        }
        do throws(SigningKey.InvalidKeyError) {
            return try SigningKey(pem: pem)
        } catch {
            throw SecretFile.Refusal(text: "\(keyFile) \(error)")
        }
    }
}
