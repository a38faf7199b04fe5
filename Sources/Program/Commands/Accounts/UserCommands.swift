internal import Accounts
internal import Authentication
internal import Configuration
internal import NodeServices
internal import Platform

let userCommands = [
    CommandSpec(
        ["user", "add"], "creates or changes an SMTP user on all nodes", arguments: "NAME",
        options: CredentialCommands.settingOptions + [
            OptionSpec("maximum-size", "SIZE", "the user's largest message, such as 10MiB; 0 for none"),
            OptionSpec("provider-headers", "on|off", "whether control headers such as X-SMTPAPI are obeyed"),
            OptionSpec("take-over", nil, "reads the client's existing password from a prompt or a pipe"),
            OptionSpec("new-password", nil, "with --replace: generates a new password"),
        ] + AdminClient.options,
        examples: [
            "baton user add printer --sender scan@example.com",
            "baton user add crm --sender example.com --take-over < password.txt",
            "baton user add printer --replace --new-password",
        ], run: CredentialCommands.user.add),
    CommandSpec(
        ["user", "list"], "lists the SMTP users", options: AdminClient.options, examples: ["baton user list"],
        run: listUsers),
    CommandSpec(
        ["user", "show"], "shows a user's settings, and the last use of each secret", arguments: "NAME",
        options: AdminClient.options, examples: ["baton user show printer"], run: CredentialCommands.user.show),
    CommandSpec(
        ["user", "rotate"], "replaces a user's secret; the old one stays valid for a time", arguments: "NAME",
        options: CredentialCommands.rotationOptions + AdminClient.options,
        examples: ["baton user rotate printer --keep 2d", "baton user rotate printer --finish"],
        run: CredentialCommands.user.rotate),
    CommandSpec(
        ["user", "remove"], "removes an SMTP user on every node", arguments: "NAME",
        options: CredentialCommands.removalOptions + AdminClient.options, examples: ["baton user remove printer"],
        run: CredentialCommands.user.remove),
    CommandSpec(
        ["user", "hash"], "hashes a password and prints an entry for smtp.usersFile", arguments: "NAME",
        options: [CredentialCommands.senderOption],
        examples: [
            "baton user hash ann --sender ann@example.com --sender example.org",
            "baton user hash app < password.txt",
        ], run: printPasswordHash),
]

private func listUsers(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    return try AdminClient(arguments).show(Endpoints.users, arguments) { answer in
        guard !answer.users.isEmpty else {
            return Output.writeLine("there are no users; keys with --smtp on can also log in, see: baton key list")
        }
        var table = TextTable([
            ("NAME", .left), ("SOURCE", .left), ("AN HOUR", .right), ("CHANGED", .left), ("SENDERS", .left),
        ])
        for user in answer.users {
            table.add([
                printable(user.name), user.source?.rawValue ?? "-",
                formatHourlyLimits(user.messagesPerHour, user.recipientsPerHour),
                user.at.map { String($0.prefix(10)) } ?? "-", printable(user.senders.joined(separator: ", ")),
            ])
        }
        Output.write(table.text)
    }
}

private func printPasswordHash(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.positionals(1...1, "the user's name")[0]
    if let problem = UsersFile.problem(of: name) { throw UsageError("\(name): \(problem)") }
    let senders = arguments.texts("sender")
    if let wrong = senders.first(where: { !UsersFile.isSenderPattern($0) }) {
        throw UsageError("--sender: expected an address, a domain, or * for any, got \(wrong)")
    }
    let password = try readSecret("password", interceptRepeat: true)
    if let problem = UsersFile.problem(ofPassword: password) { throw CommandFailure(problem) }
    guard let stored = StoredPassword(password, salt: randomBytes(16)) else {
        throw CommandFailure(
            "this password cannot be used: expected 1 to \(StoredPassword.maximumPasswordBytes) bytes without control characters"
        )
    }
    let list = (senders.isEmpty ? ["*"] : senders).map { "\"\($0)\"" }.joined(separator: ", ")
    Output.writeLine("\"\(name)\": { password: \"\(stored.text)\", senders: [\(list)] },")
    return 0
}
