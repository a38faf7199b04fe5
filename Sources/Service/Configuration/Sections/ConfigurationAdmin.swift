internal import HTTP
internal import Platform

extension Configuration {
    func checkAdmin(_ section: ConfigurationSection) {
        section.checkCertificatePair()
        guard let listen = admin.listen else { return }
        if section.value("tokenFile") == nil, section.value("users") == nil {
            section.addError(
                "tokenFile", "missing: admin.listen needs a token; try: (umask 077; openssl rand -hex 32 > FILE)")
        }
        if !listen.isLoopback, admin.certificateFile == nil {
            section.addWarning(
                "listen", "\(listen) is not a loopback address, so the token is sent unencrypted: set certificateFile")
        }
    }

    /// Warnings about admin tokens that are shared, short or not text. Unreadable files are reported as errors elsewhere.
    var adminTokenWarnings: [ConfigurationProblem] {
        let files =
            [(path: "admin.tokenFile", file: admin.tokenFile)]
            + admin.users.enumerated().map { (path: "admin.users[\($0)].tokenFile", file: $1.tokenFile) }
        var owners: [[UInt8]: String] = [:]
        return files.compactMap { path, file in
            guard let file, SecretFile.problem(of: file) == nil else { return nil }
            do throws(SecretFile.Refusal) {
                let token = try SecretFile.readText(file)
                guard let other = owners.updateValue(path, forKey: token) else {
                    guard token.count < 16 else { return nil }
                    let text =
                        "the token has fewer than 16 characters, and can be guessed; replace it: openssl rand -hex 32"
                    return ConfigurationProblem(path: path, line: 0, text: text)
                }
                let text = "has the same token as \(other), so both get the lower role; give each user a separate token"
                return ConfigurationProblem(path: path, line: 0, text: text)
            } catch {
                return ConfigurationProblem(path: path, line: 0, text: error.text)
            }
        }
    }

    mutating func readAdminUsers(_ section: ConfigurationSection, _ directory: String) {
        var names: Set<String> = []
        for (value, path) in section.list("users") ?? [] {
            guard
                let entry = ConfigurationSection(value, at: path, keys: ["name", "role", "tokenFile"], section.report)
            else { continue }
            for key in ["name", "role", "tokenFile"] where entry.value(key) == nil {
                entry.addError(key, "missing: each user needs a name, a role and a tokenFile")
            }
            guard let name = entry.string("name"), let role = entry.choice("role", of: AdminRole.allCases),
                let file = entry.string("tokenFile")
            else { continue }
            if !names.insert(name).inserted { entry.addError("name", "\"\(name)\" is listed twice") }
            admin.users.append(Admin.User(name: name, role: role, tokenFile: resolve(file, directory)))
        }
    }
}
