internal import Accounts

let keyCommands = [
    CommandSpec(
        ["key", "add"], "creates an API key for sending mail over HTTP", arguments: "NAME",
        options: [
            OptionSpec("sender", "ADDRESS", "a permitted sender: an address, a domain or '*'; may be repeated"),
            OptionSpec("messages-per-hour", "N", "the cluster-wide limit on messages per hour"),
            OptionSpec("recipients-per-hour", "N", "the cluster-wide limit on recipients per hour"),
            OptionSpec("priority", "LEVEL", "the priority of its mail: low, normal or high"),
            OptionSpec("ses", nil, "also generates an access key ID, for Amazon SES clients"),
            OptionSpec("access-key-id", "ID", "uses an Amazon SES client's existing access key ID"),
            OptionSpec("take-over", nil, "imports the application's existing key from a prompt or a pipe"),
        ] + AdminClient.options,
        examples: [
            "baton key add shop --sender shop@example.com",
            "baton key add crm --sender example.com --take-over < present.key",
        ], run: addKey),
    CommandSpec(
        ["key", "list"], "lists the API keys", options: AdminClient.options, examples: ["baton key list"], run: listKeys
    ),
    CommandSpec(
        ["key", "remove"], "revokes an API key on every node within a second", arguments: "NAME",
        options: AdminClient.options,
        examples: ["baton key remove shop"], run: removeKey),
]

private func addKey(_ arguments: Arguments) async throws -> Int32 {
    var request = KeyRequest(try arguments.plain(1...1, "one name")[0])
    request.senders = arguments.texts("sender")
    guard request.senders?.isEmpty == false else {
        throw UsageError(
            "--sender is missing: give an address or domain that \(request.name) may send from, or '*' for any")
    }
    request.messagesPerHour = try arguments.integer("messages-per-hour", in: 1...1_000_000_000)
    request.recipientsPerHour = try arguments.integer("recipients-per-hour", in: 1...1_000_000_000)
    request.priority = arguments.text("priority")
    request.ses = arguments.has("ses")
    request.accessKeyId = arguments.text("access-key-id")
    request.by = invoker
    if arguments.has("take-over") { request.key = try readSecret("existing key") }
    return try AdminClient(arguments).show("/api/v1/keys", posting: request, arguments) { (answer: KeyAnswer) in
        guard let id = answer.accessKeyId else { return Output.line(answer.key) }
        Output.line("access key id      \(id)")
        Output.line("secret access key  \(answer.key)")
    }
}

private func listKeys(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    return try AdminClient(arguments).show("/api/v1/keys", arguments, text: printKeys)
}

private func printKeys(_ answer: KeysAnswer) {
    guard !answer.keys.isEmpty else {
        return Output.line("there are no API keys; to create one, run: baton key add NAME")
    }
    var table = TextTable([
        ("NAME", .left), ("SENDERS", .left), ("SES", .left), ("AN HOUR", .right), ("SINCE", .left), ("PRIORITY", .left),
    ])
    for key in answer.keys {
        table.add([
            printable(key.name), printable(key.senders.joined(separator: ", ")), key.accessKeyId ?? "-",
            hourlyLimits(key.messagesPerHour, key.recipientsPerHour), String(key.at.prefix(10)),
            printable(key.priority ?? "-"),
        ])
    }
    Output.write(table.text)
}

private func removeKey(_ arguments: Arguments) async throws -> Int32 {
    var request = KeyRequest(try arguments.plain(1...1, "one name")[0])
    request.by = invoker
    return try AdminClient(arguments).perform("/api/v1/keys/remove", request, arguments)
}

/// A table cell: `100, 500 recipients`.
func hourlyLimits(_ messages: Int?, _ recipients: Int?) -> String {
    let limits = [messages.map { "\($0)" }, recipients.map { "\($0) recipients" }].compactMap(\.self)
    return limits.isEmpty ? "-" : limits.joined(separator: ", ")
}
