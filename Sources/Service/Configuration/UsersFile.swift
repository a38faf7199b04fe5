package import Authentication
package import Primitives
internal import SMTP

/// An account for SMTP AUTH.
package struct User: Hashable, Sendable {
    package var name: String
    package var password: StoredPassword
    /// The permitted senders, as the file has them: addresses, domains, or patterns of either with `*`.
    package var senders: [String]
    package var limits = HourlyUserQuota.Limits()
    package var maximumMessageSize: ByteCount?
    /// Whether Baton obeys control headers such as `X-SMTPAPI`, instead of passing them on.
    package var obeysProviderHeaders = false

    package init(name: String, password: StoredPassword, senders: [String]) {
        (self.name, self.password, self.senders) = (name, password, senders)
    }
}

/// `smtp.usersFile`: JSON5, an object with a key for each user.
///
///     { ann: { password: "SCRAM-SHA-256$…", senders: ["ann@example.com", "example.org"], messagesPerHour: 100 } }
package enum UsersFile {
    package static let hourlyLimitRange = 1...1_000_000_000
    package static let messageSizeRange = ByteCount.kibibytes(1)...ByteCount.gibibytes(1)
    static let maximumSize = 16 << 20
    private static let maximumUsers = 100_000
    private static let userSettingKeys = [
        "password", "senders", "messagesPerHour", "recipientsPerHour", "maximumMessageSize", "providerHeaders",
    ]

    static func read(_ text: [UInt8], _ report: ConfigurationReport) -> [String: User] {
        let root: JSON5
        do throws(JSON5Error) {
            root = try JSON5Reader.read(file: text)
        } catch {
            report.addError("", error.position, error.text)
            return [:]
        }
        guard let file = ConfigurationSection(anyKeysOf: root, at: "", report) else { return [:] }
        if file.keys.isEmpty {
            report.addError(
                "", file.position, "no users: expected one entry per user; create one with: baton user hash NAME")
        }
        if file.keys.count > maximumUsers {
            report.addError("", file.position, "expected at most \(maximumUsers) users, got \(file.keys.count)")
        }
        var users: [String: User] = [:]
        for name in file.keys.prefix(maximumUsers) {
            guard let section = file.section(name, keys: userSettingKeys) else { continue }
            if let problem = problem(of: name) { file.addError(name, problem) }
            if users[name] != nil { file.addError(name, "this user is listed twice") }
            if let user = read(name, section) { users[name] = user }
        }
        return users
    }

    /// Why a user name is invalid; nil if it is valid.
    package static func problem(of name: String) -> String? {
        let isFit = name.unicodeScalars.allSatisfy { $0.value > 0x20 && $0.value != 0x7f && $0 != "," }
        return isFit && (1...128).contains(name.utf8.count)
            ? nil : "expected a name of up to 128 bytes without spaces, commas or control characters"
    }

    /// Rejects a password that is already a hash (Baton, crypt(3), Dovecot or LDAP). Hashing it again would lock the user out.
    package static func problem(ofPassword text: String) -> String? {
        let crypt = /SCRAM-SHA-\d+\$\d+:|\$(?:[1567]|2[abxy]?|g?y|apr1|argon2i?d?|scrypt|pbkdf2[-\w]*)\$.{22}/
        let scheme = /(?i)\{[-\w]{0,12}(?:CRYPT|SHA|MD5|ARGON2|PBKDF2)[-.\w]{0,12}\}.{13}/
        guard text.starts(with: crypt) || text.starts(with: scheme) else { return nil }
        return
            "expected the password itself, got a password hash; if only the hash is known, give the user a new password"
    }

    private static func read(_ name: String, _ section: ConfigurationSection) -> User? {
        var user: User?
        if section.value("password") == nil {
            section.addError("password", "missing: create a password hash with: baton user hash \(name.shellQuoted)")
        } else if let text = section.string("password") {
            if let password = StoredPassword(text: text) {
                user = User(name: name, password: password, senders: [])
            } else {
                section.addError(
                    "password",
                    "expected a password hash, \"SCRAM-SHA-256$…\"; create one "
                        + "with: baton user hash \(name.shellQuoted)"
                )
            }
        }
        let expectation = "an address, a domain, or \"*\" for any"
        if section.value("senders") == nil { section.addError("senders", "missing: expected \(expectation)") }
        let senders = section.values("senders", expectation) { isSenderPattern($0) ? $0 : nil }
        user?.senders += senders
        user?.limits.messages = section.integer("messagesPerHour", in: hourlyLimitRange)
        user?.limits.recipients = section.integer("recipientsPerHour", in: hourlyLimitRange)
        user?.maximumMessageSize = section.size("maximumMessageSize", in: messageSizeRange)
        user?.obeysProviderHeaders = section.boolean("providerHeaders") ?? false
        return user
    }

    /// Whether the text is an address or a domain, in which `*` may stand for any part.
    package static func isSenderPattern(_ text: String) -> Bool {
        if text == "*" { return true }
        let plain = text.replacing(bytes: "*", with: "x")
        return plain.contains(bytes: "@") ? (try? Address(path: plain.utf8)) != nil : isDomainName(plain)
    }
}
