internal import Admin
internal import Authentication
internal import Configuration
internal import Glibc
internal import Primitives
internal import Relay

let userCommands = [
    CommandSpec(
        ["user", "hash"], "hashes a password and prints an entry for smtp.usersFile", arguments: "NAME",
        options: [
            OptionSpec(
                "sender", "ADDRESS", "a permitted sender address or domain; may be repeated")
        ],
        examples: [
            "baton user hash ann --sender ann@example.com --sender example.org",
            "baton user hash app < password.txt",
        ],
        details: """
            Prompts for the password twice, or reads the first line of standard input if that is not a terminal. The
            entry contains only a salted hash (SCRAM-SHA-256, RFC 5803). Paste the entry into the users file between {
            and }, optionally add limits (messagesPerHour, recipientsPerHour, maximumMessageSize), and send SIGHUP to
            every node.
            """,
        run: hash),
    CommandSpec(
        ["bans"], "lists IP addresses that are banned after failed logins",
        options: AdminClient.options, examples: ["baton bans"],
        details: """
            Ten different wrong passwords within ten minutes ban an address from logging in for an hour, on all nodes. A
            ban does not affect mail that needs no login. JSON: bans[{address, reason, at, until}], where at and until
            are the start and end of the ban.
            """,
        run: listBans),
    CommandSpec(
        ["bans", "lift"], "allows banned IP addresses to log in again", arguments: "[ADDRESS…]",
        options: [OptionSpec("all", nil, "lifts every ban")] + AdminClient.options,
        examples: ["baton bans lift 192.0.2.1"], run: liftBans),
]

private func listBans(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    let client = try AdminClient(arguments)
    let bytes = try client.ask("GET", "/api/v1/bans")
    if arguments.has("json") {
        Output.write(bytes)
        return 0
    }
    let answer: BansAnswer = try client.decode(bytes)
    guard !answer.bans.isEmpty else {
        Output.line("no address is banned")
        return 0
    }
    var table = TextTable([("ADDRESS", .left), ("UNTIL", .left), ("WHY", .left)])
    for ban in answer.bans { table.add([ban.address, "\(ban.until.prefix(16))Z", ban.reason]) }
    Output.write(table.lines.joined(separator: "\n") + "\n")
    return 0
}

private func liftBans(_ arguments: Arguments) async throws -> Int32 {
    let client = try AdminClient(arguments)
    var addresses = try arguments.plain(arguments.has("all") ? 0...0 : 1...1000, "addresses, or --all")
    if arguments.has("all") {
        let answer: BansAnswer = try client.decode(try client.ask("GET", "/api/v1/bans"))
        addresses = answer.bans.map(\.address)
    }
    guard !addresses.isEmpty else {
        Output.line("no address is banned")
        return 0
    }
    let request = BansRequest(addresses, by: invoker)
    let bytes = try client.ask("POST", "/api/v1/bans/lift", body: try JSONText.bytes(request))
    let answer: DoneAnswer = try client.decode(bytes)
    if arguments.has("json") { Output.write(bytes) } else { Output.line(answer.text) }
    return 0
}

private func hash(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.plain(1...1, "the user's name")[0]
    if let problem = UsersFile.problem(of: name) { throw UsageError("\(name): \(problem)") }
    let senders = arguments.texts("sender")
    if let wrong = senders.first(where: { !UsersFile.isSender($0) }) {
        throw UsageError("--sender: expected an address, a domain, or * for any, got \(wrong)")
    }
    let password = try readPassword(of: name)
    var random = SystemRandomNumberGenerator()
    let salt = (0..<16).map { _ in UInt8.random(in: .min ... .max, using: &random) }
    guard let stored = StoredPassword(password, salt: salt) else {
        throw CommandFailure(
            "this password cannot be used: expected 1 to \(StoredPassword.maximumPassword) bytes without control characters"
        )
    }
    let list = (senders.isEmpty ? ["*"] : senders).map { "\"\($0)\"" }.joined(separator: ", ")
    Output.line("\"\(name)\": { password: \"\(stored.text)\", senders: [\(list)] },")
    return 0
}

private func readPassword(of name: String) throws(CommandFailure) -> String {
    guard isatty(STDIN_FILENO) == 1 else { return try line() }
    var terminal = termios()
    tcgetattr(STDIN_FILENO, &terminal)
    var silent = terminal
    silent.c_lflag &= ~tcflag_t(ECHO)
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent)
    defer { tcsetattr(STDIN_FILENO, TCSAFLUSH, &terminal) }
    Output.error("Password of \(name): ")
    let first = try line()
    Output.error("Repeat the password: ")
    guard try line() == first else { throw CommandFailure("the passwords do not match") }
    return first
}

private func line() throws(CommandFailure) -> String {
    guard let line = readLine(), !line.isEmpty else {
        throw CommandFailure("no password was given; type one, or pipe it to standard input")
    }
    return line
}
