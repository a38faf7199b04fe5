internal import Accounts
internal import Authentication
internal import Configuration
internal import Platform
internal import Primitives

private let senderOption = OptionSpec(
    "sender", "ADDRESS", "a permitted sender: an address, a domain or '*'; may be repeated")

let userCommands = [
    CommandSpec(
        ["user", "add"], "creates or changes an SMTP user on all nodes", arguments: "NAME",
        options: [
            senderOption,
            OptionSpec("messages-per-hour", "N", "the cluster-wide limit on messages per hour; 0 for none"),
            OptionSpec("recipients-per-hour", "N", "the cluster-wide limit on recipients per hour; 0 for none"),
            OptionSpec("maximum-size", "SIZE", "the user's largest message, such as 10MiB; 0 for none"),
            OptionSpec("provider-headers", "on|off", "whether control headers such as X-SMTPAPI are obeyed"),
            OptionSpec("take-over", nil, "reads the client's existing password from a prompt or a pipe"),
            OptionSpec("replace", nil, "changes an existing user; keeps what is not given"),
            OptionSpec("new-password", nil, "with --replace: generates a new password"),
        ] + AdminClient.options,
        examples: [
            "baton user add printer --sender scan@example.com",
            "baton user add crm --sender example.com --take-over < password.txt",
            "baton user add printer --replace --new-password",
        ], run: addUser),
    CommandSpec(
        ["user", "list"], "lists the SMTP users", options: AdminClient.options, examples: ["baton user list"],
        run: listUsers),
    CommandSpec(
        ["user", "remove"], "removes an SMTP user on every node within a second", arguments: "NAME",
        options: AdminClient.options, examples: ["baton user remove printer"], run: removeUser),
    CommandSpec(
        ["user", "hash"], "hashes a password and prints an entry for smtp.usersFile", arguments: "NAME",
        options: [senderOption],
        examples: [
            "baton user hash ann --sender ann@example.com --sender example.org",
            "baton user hash app < password.txt",
        ], run: hash),
]

private func addUser(_ arguments: Arguments) async throws -> Int32 {
    var request = UserRequest(try arguments.plain(1...1, "one name")[0])
    guard arguments.has("sender") || arguments.has("replace") else {
        throw UsageError(
            "--sender is missing: give an address or domain that \(request.name) may send from, or '*' for any")
    }
    guard !arguments.has("take-over") || !arguments.has("new-password") else {
        throw UsageError("--take-over and --new-password exclude each other")
    }
    if arguments.has("sender") { request.senders = arguments.texts("sender") }
    request.messagesPerHour = try arguments.integer("messages-per-hour", in: 0...UsersFile.hourlyLimits.upperBound)
    request.recipientsPerHour = try arguments.integer("recipients-per-hour", in: 0...UsersFile.hourlyLimits.upperBound)
    if let text = arguments.text("maximum-size") {
        guard let size = ByteCount(text: text) else {
            throw UsageError("--maximum-size: expected a size such as 10MiB, got \(text)")
        }
        request.maximumMessageSize = size.bytes
    }
    if let text = arguments.text("provider-headers") {
        guard ["on", "off"].contains(text) else {
            throw UsageError("--provider-headers: expected on or off, got \(text)")
        }
        request.providerHeaders = text == "on"
    }
    (request.replace, request.newPassword, request.by) = (
        arguments.has("replace"), arguments.has("new-password"), invoker
    )
    if arguments.has("take-over") { request.password = try readSecret("password", isRepeated: true) }
    return try AdminClient(arguments).show("/api/v1/users", posting: request, arguments) { (user: AddedUser) in
        if let warning = user.warning { Output.error("warning: \(warning)") }
        Output.line(user.password ?? "the user \(user.name) is saved")
    }
}

private func listUsers(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    return try AdminClient(arguments).show("/api/v1/users", arguments) { (answer: UsersAnswer) in
        guard !answer.users.isEmpty else {
            return Output.line("there are no users; to create one, run: baton user add NAME")
        }
        var table = TextTable([
            ("NAME", .left), ("SOURCE", .left), ("AN HOUR", .right), ("CHANGED", .left), ("SENDERS", .left),
        ])
        for user in answer.users {
            table.add([
                printable(user.name), user.source.rawValue, hourlyLimits(user.messagesPerHour, user.recipientsPerHour),
                user.at.map { String($0.prefix(10)) } ?? "-", printable(user.senders.joined(separator: ", ")),
            ])
        }
        Output.write(table.text)
    }
}

private func removeUser(_ arguments: Arguments) async throws -> Int32 {
    var request = UserRequest(try arguments.plain(1...1, "one name")[0])
    request.by = invoker
    return try AdminClient(arguments).perform("/api/v1/users/remove", request, arguments)
}

private func hash(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.plain(1...1, "the user's name")[0]
    if let problem = UsersFile.problem(of: name) { throw UsageError("\(name): \(problem)") }
    let senders = arguments.texts("sender")
    if let wrong = senders.first(where: { !UsersFile.isSender($0) }) {
        throw UsageError("--sender: expected an address, a domain, or * for any, got \(wrong)")
    }
    let password = try readSecret("password", isRepeated: true)
    guard let stored = StoredPassword(password, salt: randomBytes(16)) else {
        throw CommandFailure(
            "this password cannot be used: expected 1 to \(StoredPassword.maximumPassword) bytes without control characters"
        )
    }
    let list = (senders.isEmpty ? ["*"] : senders).map { "\"\($0)\"" }.joined(separator: ", ")
    Output.line("\"\(name)\": { password: \"\(stored.text)\", senders: [\(list)] },")
    return 0
}
