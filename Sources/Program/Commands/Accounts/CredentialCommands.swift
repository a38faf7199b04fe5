internal import Accounts
internal import Configuration
internal import NodeServices
internal import Primitives

/// The implementation that `baton key` and `baton user` share.
enum CredentialCommands: String {
    case key, user

    static let senderOption = OptionSpec(
        "sender", "ADDRESS", "a permitted sender: an address, a domain or '*'; may be repeated")
    private static let expiresOption = OptionSpec(
        "expires", "TIME", "when it stops working: a duration, a date, or never")
    static let settingOptions = [
        senderOption,
        OptionSpec("messages-per-hour", "N", "the cluster-wide limit on messages per hour; 0 removes it"),
        OptionSpec("recipients-per-hour", "N", "the cluster-wide limit on recipients per hour; 0 removes it"),
        OptionSpec("priority", "LEVEL", "the priority of its mail: low, normal, high or default"),
        OptionSpec("tracking", "WHAT", "tracks its mail: all, opens, clicks, none or default"),
        OptionSpec("network", "CIDR", "a network from which it may be used, or '*'; may be repeated"), expiresOption,
        OptionSpec("replace", nil, "changes an existing one; keeps what is not given"),
    ]
    static let rotationOptions = [
        OptionSpec("keep", "7d", "how long all old secrets stay valid at most; 0 after a leak"),
        OptionSpec("finish", nil, "ends the old secrets, and creates no new one"), expiresOption,
        OptionSpec("take-over", nil, "reads the new secret from a prompt or a pipe"),
    ]
    static let removalOptions = [OptionSpec("hold", nil, "also holds its queued mail")]

    func add(_ arguments: Arguments) async throws -> Int32 {
        let name = try arguments.positionals(1...1, "one name")[0]
        guard ["sender", "replace", "ensure"].contains(where: arguments.has) else {
            throw UsageError(
                "--sender is missing: give an address or domain that \(name) may send from, or '*' for any")
        }
        return try save(at: self == .key ? Endpoints.addKey : Endpoints.addUser, arguments)
    }

    func rotate(_ arguments: Arguments) async throws -> Int32 {
        try save(at: self == .key ? Endpoints.rotateKey : Endpoints.rotateUser, arguments)
    }

    func remove(_ arguments: Arguments) async throws -> Int32 {
        let endpoint = self == .key ? Endpoints.removeKey : Endpoints.removeUser
        let removed = try AdminClient(arguments).callAndPrint(endpoint, posting: request(arguments), arguments) {
            Output.writeLine($0.text)
        }
        return removed.done ? 0 : 1
    }

    func show(_ arguments: Arguments) async throws -> Int32 {
        let name = try arguments.positionals(1...1, "one name")[0]
        let client = try AdminClient(arguments)
        let all = try self == .key ? client.call(Endpoints.keys).keys : client.call(Endpoints.users).users
        guard let found = all.first(where: { $0.name == name }) else {
            let isUser = try self == .key && client.call(Endpoints.users).users.contains { $0.name == name }
            let remedy = isUser ? "it is an SMTP user, so use baton user" : "see baton \(self) list"
            throw CommandFailure("no \(self) is named \(name); \(remedy)")
        }
        try arguments.printResult(found) {
            var lines = [
                "senders   " + found.senders.joined(separator: ", "),
                "networks  " + (found.networks?.joined(separator: ", ") ?? "any"),
                "an hour   " + formatHourlyLimits(found.messagesPerHour, found.recipientsPerHour),
                "priority  \(found.priority ?? "default")", "tracking  \(found.tracking ?? "default")",
                "SMTP      \(self == .user || found.smtp == true ? "on" : "off")",
            ]
            if let word = found.bounceMail { lines.append("bounces   by mail \(word)") }
            for line in lines + [""] + Self.secretsTable(found.secrets) { Output.writeLine(printable(line)) }
        }
        return 0
    }

    /// Only the secret goes to standard output, so that it can be redirected to a file.
    private func save(at endpoint: Endpoint<CredentialRequest, SavedCredential>, _ arguments: Arguments) throws -> Int32
    {
        let request = try request(arguments)
        return try AdminClient(arguments).show(endpoint, posting: request, arguments) { saved in
            if let warning = saved.warning { Output.writeError("warning: \(warning)") }
            for line in saved.secrets.map(Self.secretsTable) ?? [] { Output.writeError(line) }
            if arguments.has("ensure"), saved.key ?? saved.password == nil { return }
            guard let id = saved.accessKeyId, let key = saved.key else {
                return Output.writeLine(saved.key ?? saved.password ?? "the \(self) \(saved.name) is saved")
            }
            Output.writeLine("access key id      \(id)")
            Output.writeLine("secret access key  \(key)")
        }
    }

    private static func secretsTable(_ secrets: [CredentialAnswer.Secret]) -> [String] {
        func time(_ text: String?) -> String { text.map { "\($0.prefix(10)) \($0.dropFirst(11).prefix(8))" } ?? "-" }
        var table = TextTable([
            ("SECRET", .left), ("EXPIRES (UTC)", .left), ("LAST USED (UTC)", .left), ("FROM", .left),
        ])
        for secret in secrets {
            table.add([secret.state, time(secret.expires), time(secret.lastUsed), secret.lastClient ?? "-"])
        }
        return table.lines
    }

    private func request(_ arguments: Arguments) throws -> CredentialRequest {
        func flag(_ name: String) -> Bool? { arguments.has(name) ? true : nil }
        func list(_ name: String) -> [String]? { arguments.has(name) ? arguments.texts(name) : nil }
        func toggle(_ name: String) throws -> Bool? {
            guard let text = arguments.text(name) else { return nil }
            guard ["on", "off"].contains(text) else { throw UsageError("--\(name): expected on or off, got \(text)") }
            return text == "on"
        }
        var request = CredentialRequest(try arguments.positionals(1...1, "one name")[0])
        let limits = (self == .key && !arguments.has("replace") ? 1 : 0)...UsersFile.hourlyLimitRange.upperBound
        request.messagesPerHour = try arguments.integer("messages-per-hour", in: limits)
        request.recipientsPerHour = try arguments.integer("recipients-per-hour", in: limits)
        (request.senders, request.networks, request.by) = (list("sender"), list("network"), operatorName)
        (request.priority, request.tracking) = (arguments.text("priority"), arguments.text("tracking"))
        (request.expires, request.keep) = (arguments.text("expires"), arguments.text("keep"))
        (request.ses, request.accessKeyId) = (flag("ses"), arguments.text("access-key-id"))
        (request.smtp, request.providerHeaders) = try (toggle("smtp"), toggle("provider-headers"))
        request.bounceMail = arguments.text("bounce-mail")
        (request.replace, request.newPassword) = (flag("replace"), flag("new-password"))
        (request.finish, request.hold) = (flag("finish"), flag("hold"))
        if let text = arguments.text("maximum-size") {
            guard let size = ByteCount(text: text) else {
                throw UsageError("--maximum-size: expected a size such as 10MiB, got \(text)")
            }
            request.maximumMessageSize = size.bytes
        }
        guard arguments.has("take-over") else { return request }
        if let other = ["new-password", "finish"].first(where: arguments.has) {
            throw UsageError("--take-over and --\(other) exclude each other")
        }
        switch self {
        case .key: request.key = try readSecret("existing key")
        case .user: request.password = try readSecret("password", interceptRepeat: true)
        }
        return request
    }
}
