internal import Accounts
internal import NodeServices

private let sesOptions = [
    OptionSpec("ses", nil, "also generates an access key ID, for Amazon SES clients"),
    OptionSpec("access-key-id", "ID", "uses an Amazon SES client's existing access key ID"),
]

let keyCommands = [
    CommandSpec(
        ["key", "add"], "creates or changes a key for sending over HTTP or SMTP", arguments: "NAME",
        options: CredentialCommands.settingOptions + sesOptions + [
            OptionSpec("smtp", "on|off", "whether the key also works as an SMTP password"),
            OptionSpec("bounce-mail", "WHEN", "bounce messages for its HTTP mail: on, off or default"),
            OptionSpec("take-over", nil, "imports the application's existing key from a prompt or a pipe"),
        ] + AdminClient.options,
        examples: [
            "baton key add shop --sender shop@example.com",
            "baton key add crm --sender example.com --take-over < present.key",
            "baton key add shop --replace --network 10.0.1.0/24 --smtp on",
        ], run: CredentialCommands.key.add),
    CommandSpec(
        ["key", "list"], "lists the API keys", options: AdminClient.options, examples: ["baton key list"], run: listKeys
    ),
    CommandSpec(
        ["key", "show"], "shows a key's settings, and the last use of each secret", arguments: "NAME",
        options: AdminClient.options, examples: ["baton key show shop"], run: CredentialCommands.key.show),
    CommandSpec(
        ["key", "rotate"], "replaces a key's secret; the old one stays valid for a time", arguments: "NAME",
        options: CredentialCommands.rotationOptions + sesOptions + AdminClient.options,
        examples: ["baton key rotate shop --keep 2d", "baton key rotate shop --finish"],
        run: CredentialCommands.key.rotate),
    CommandSpec(
        ["key", "remove"], "revokes an API key on every node", arguments: "NAME",
        options: CredentialCommands.removalOptions + AdminClient.options,
        examples: ["baton key remove shop"], run: CredentialCommands.key.remove),
]

private func listKeys(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let client = try AdminClient(arguments)
    return try client.show(Endpoints.keys, arguments) { answer in
        // Scripts take each row for a key, so only a terminal gets the users too.
        printKeys(answer.keys, users: Output.isTerminal ? try client.call(Endpoints.users).users : [])
    }
}

private func printKeys(_ keys: [CredentialAnswer], users: [CredentialAnswer]) {
    guard !keys.isEmpty || !users.isEmpty else {
        return Output.writeLine("there are no API keys; to create one, run: baton key add NAME")
    }
    var table = TextTable([
        ("NAME", .left), ("SENDERS", .left), ("SES", .left), ("AN HOUR", .right), ("SINCE", .left), ("PRIORITY", .left),
        ("WORKS OVER", .left),
    ])
    func add(_ sender: CredentialAnswer, protocols: String) {
        table.add([
            sender.name, sender.senders.joined(separator: ", "), sender.accessKeyId ?? "-",
            formatHourlyLimits(sender.messagesPerHour, sender.recipientsPerHour), String(sender.at?.prefix(10) ?? "-"),
            sender.priority ?? "-", protocols,
        ])
    }
    for key in keys { add(key, protocols: key.smtp == true ? "HTTP, SMTP" : "HTTP") }
    for user in users { add(user, protocols: "SMTP (a user)") }
    if !Output.isTerminal { table.removeColumns(["WORKS OVER"]) }
    Output.write(table.text)
}

/// A table cell: `100, 500 recipients`.
func formatHourlyLimits(_ messages: Int?, _ recipients: Int?) -> String {
    let limits = [messages.map { "\($0)" }, recipients.map { "\($0) recipients" }].compactMap(\.self)
    return limits.isEmpty ? "-" : limits.joined(separator: ", ")
}
