internal import DNS
internal import Platform
internal import Primitives
internal import Routing

extension Configuration {
    /// A larger file is assumed not to be a configuration file.
    package static let maximumFileSize = 1 << 20

    /// Maps paths to temporary files that are read instead, so that a change can be validated before it is made.
    @TaskLocal package static var draftFilesByPath: [String: String] = [:]

    /// Reads and validates a configuration file and the files that it names. Relative paths start at the file's directory.
    ///
    /// - Parameter readsNamedFiles: False for clients of a running node, which must still reach the node if a named file is broken.
    package static func load(path: String, readsNamedFiles: Bool = true) -> LoadResult {
        load(path: path, readsNamedFiles: readsNamedFiles) { _, check in check() }
    }

    /// - Parameter context: Called if the configuration is valid. It must run `check`, which validates the named files,
    ///   and may do so as another user.
    package static func load(
        path: String, readsNamedFiles: Bool = true,
        context: (Configuration, _ check: () -> LoadResult) throws -> LoadResult
    ) rethrows -> LoadResult {
        if path == environmentPlaceholderPath { return loadEnvironment() }
        let text: [UInt8]
        switch readFile(draftFilesByPath[path] ?? path, limit: maximumFileSize) {
        case .success(let bytes): text = bytes
        case .failure(let failure):
            let problem = ConfigurationProblem(path: "", line: 0, text: "cannot be read: \(failure.text)")
            return LoadResult(configuration: nil, errors: [problem], warnings: [])
        }
        let directory = parentDirectory(of: path)
        let reading = read(text, directory: directory)
        guard readsNamedFiles else { return reading }
        func check() -> LoadResult { addingReferencedFiles(to: reading, text, directory: directory) }
        return try reading.configuration.map { try context($0, check) } ?? check()
    }

    static func addingReferencedFiles(to reading: LoadResult, _ text: [UInt8], directory: String) -> LoadResult {
        var reading = reading
        var (configuration, _) = parse(text, directory: directory)
        reading.errors += configuration.fileProblems
        reading.warnings += configuration.adminTokenWarnings
        reading.warnings += configuration.hostedRelayWarnings.map {
            ConfigurationProblem(path: "upstreams[\($0.index)]", line: 0, text: $0.text)
        }
        reading.errors += configuration.readReplyRules()
        reading.configuration?.delivery.replyRules = configuration.delivery.replyRules
        reading.errors += configuration.readUsers()
        reading.configuration?.smtp.users = configuration.smtp.users
        reading.errors += configuration.readAliasesFile()
        reading.configuration?.recipients = configuration.recipients
        let keys = configuration.readDomainKeys()
        reading.errors += keys.errors
        reading.warnings += keys.warnings
        reading.configuration?.domainKeys = configuration.domainKeys
        if !reading.errors.isEmpty { reading.configuration = nil }
        return reading
    }

    /// Unreadable rules are an error, because the operator's rules would otherwise silently not apply.
    private mutating func readReplyRules() -> [ConfigurationProblem] {
        guard let path = delivery.replyRulesFile else { return [] }
        func problem(_ text: String) -> [ConfigurationProblem] {
            [ConfigurationProblem(path: "delivery.replyRules", line: 0, text: text)]
        }
        let text: String
        switch readFile(path, limit: Configuration.maximumFileSize) {
        case .failure(let failure): return problem("\(path) cannot be read: \(failure.text)")
        case .success(let bytes):
            guard let valid = String(validating: bytes, as: UTF8.self) else { return problem("\(path) is not UTF-8") }
            text = valid
        }
        let name = path.split(atLast: "/")?.after ?? path
        do throws(ReplyRuleError) {
            _ = try ReplyClassifier(extending: text, named: name)
        } catch {
            return problem(error.description)
        }
        delivery.replyRules = ReplyRulesFile(file: name, text: text)
        return []
    }

    private mutating func readUsers() -> [ConfigurationProblem] {
        guard let path = smtp.usersFile else { return [] }
        func problem(_ text: String) -> [ConfigurationProblem] {
            [ConfigurationProblem(path: "smtp.usersFile", line: 0, text: text)]
        }
        if let refusal = SecretFile.problem(of: path) { return problem(refusal) }
        switch readFile(path, limit: UsersFile.maximumSize) {
        case .failure(let failure): return problem("\(path) cannot be read: \(failure.text)")
        case .success(let bytes):
            let report = ConfigurationReport()
            smtp.users = UsersFile.read(bytes, report)
            return report.errors.flatMap { problem("\(path): \($0)") }
        }
    }

    /// The problems of the files that this configuration names, such as unreadable or unprotected ones.
    private var fileProblems: [ConfigurationProblem] {
        var problems: [ConfigurationProblem] = []
        func check(_ file: String?, _ path: String, secret: Bool = false) {
            guard let file else { return }
            let problem = secret ? SecretFile.problem(of: file) : unreadableReason(file)
            if let problem { problems.append(ConfigurationProblem(path: path, line: 0, text: problem)) }
        }
        problems += certificateProblems
        if dns.isValidationDemanded, upstreams.contains(where: { $0.kind == .mx }) {
            check(dns.settings.trustAnchorFile, "dns.trustAnchorFile")
        }
        check(admin.tokenFile, "admin.tokenFile", secret: true)
        for (index, user) in admin.users.enumerated() {
            check(user.tokenFile, "admin.users[\(index)].tokenFile", secret: true)
        }
        check(admin.certificateFile, "admin.certificateFile")
        check(admin.privateKeyFile, "admin.privateKeyFile", secret: true)
        check(tracking.certificateFile, "tracking.certificateFile")
        check(tracking.privateKeyFile, "tracking.privateKeyFile", secret: true)
        check(api.certificateFile, "api.certificateFile")
        check(api.privateKeyFile, "api.privateKeyFile", secret: true)
        for (index, file) in cluster.secretFiles.enumerated() {
            guard let problem = Configuration.Cluster.problem(of: file) else { continue }
            problems.append(ConfigurationProblem(path: "cluster.secretFiles[\(index)]", line: 0, text: problem))
        }
        for named in feedbackFiles() { check(named.file, named.path, secret: named.isSecret) }
        func check(login: UpstreamLogin?, _ path: String) {
            for file in login?.files ?? [] { check(file.path, "\(path).\(file.key)", secret: true) }
            if case .oauth(let client) = login?.secret { check(client.caFile, "\(path).oauth.caFile") }
        }
        for (index, upstream) in upstreams.enumerated() { check(login: upstream.login, "upstreams[\(index)]") }
        for (path, account) in imapAccounts {
            check(account.caFile, "\(path).caFile")
            if !upstreams.contains(where: { $0.login?.secret == account.login.secret }) {
                check(login: account.login, path)
            }
        }
        return problems
    }
}

/// The directory part of a path; empty if the path has no slash.
package func parentDirectory(of path: String) -> String {
    path.split(atLast: "/").map { $0.before.isEmpty ? "/" : $0.before } ?? ""
}
