internal import AdminTypes
internal import NodeServices

let banCommands = [
    CommandSpec(
        ["bans"], "lists IP addresses that are banned after failed logins",
        options: AdminClient.options, examples: ["baton bans"], run: listBans),
    CommandSpec(
        ["bans", "lift"], "allows banned IP addresses to log in again", arguments: "[ADDRESS…]",
        options: [OptionSpec("all", nil, "lifts every ban")] + AdminClient.options,
        examples: ["baton bans lift 192.0.2.1"], run: liftBans),
]

private func listBans(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    return try AdminClient(arguments).show(Endpoints.bans, arguments) { answer in
        var table = TextTable([("ADDRESS", .left), ("UNTIL", .left), ("WHY", .left)])
        for ban in answer.bans { table.add([ban.address, "\(ban.until.prefix(16))Z", ban.reason]) }
        Output.write(table.isEmpty ? "no address is banned\n" : table.text)
    }
}

private func liftBans(_ arguments: Arguments) async throws -> Int32 {
    let client = try AdminClient(arguments)
    var addresses = try arguments.positionals(arguments.has("all") ? 0...0 : 1...1000, "addresses, or --all")
    if arguments.has("all") { addresses = try client.call(Endpoints.bans).bans.map(\.address) }
    guard !addresses.isEmpty else {
        let answer = DoneAnswer(text: "no address is banned")
        try arguments.printResult(answer) { Output.writeLine(answer.text) }
        return 0
    }
    _ = try client.postAndPrintOutcome(Endpoints.liftBans, LiftBansRequest(addresses, by: operatorName), arguments)
    return 0
}
