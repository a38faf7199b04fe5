internal import AdminTypes
internal import Configuration
internal import FoundationEssentials
internal import NodeServices
internal import Platform
internal import Primitives

private let changeOptions =
    [
        OptionSpec("dry-run", nil, "shows the difference and validates it, but changes nothing"),
        OptionSpec("yes", nil, "skips the confirmation"),
        OptionSpec("reason", "TEXT", "a reason to record with the change"),
    ] + AdminClient.options

let configurationCommands = [
    CommandSpec(
        ["reload"], "reloads the node's configuration file",
        options: [OptionSpec("all", nil, "validates every node's file, and then reloads all nodes")]
            + AdminClient.options,
        examples: ["baton reload", "baton reload --all"], run: reload),
    CommandSpec(
        ["config", "apply"], "changes the shared settings on all nodes", arguments: "FILE",
        options: [OptionSpec("force", nil, "applies a rejected login, or the values of a node that missed a change")]
            + changeOptions,
        examples: ["baton config apply /etc/baton/baton.json5", "baton config apply new.json5 --dry-run"], run: apply),
    CommandSpec(
        ["config", "rollback"], "undoes the last config apply or setup --start", options: changeOptions,
        examples: ["baton config rollback"]
    ) { arguments in
        _ = try arguments.positionals(0...0, "no arguments")
        if let files = OfflineRollback(arguments) { return try files.run(arguments) }
        return try submitChange("rollback", ConfigurationRequest(), arguments)
    },
]

private func reload(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let client = try AdminClient(arguments, invalidConfiguration: 1, needsFile: true).withLongTimeout
    if arguments.has("all") {
        return try reportConfigurationChange(
            client.call(Endpoints.reloadAll, ConfigurationRequest(by: operatorName)), arguments)
    }
    return try client.show(Endpoints.reload, posting: Attribution(), arguments) { answer in
        let (changed, restart) = (answer.changed.joined(separator: ", "), answer.restart.joined(separator: ", "))
        Output.writeLine(changed.isEmpty ? "reloaded; no setting changed" : "changed: \(changed)")
        if !restart.isEmpty { Output.writeLine("takes effect at the next start: \(restart)") }
    }
}

private func apply(_ arguments: Arguments) async throws -> Int32 {
    let path = try arguments.positionals(1...1, "one configuration file")[0]
    var request = ConfigurationRequest()
    request.force = arguments.has("force") ? true : nil
    do {
        let bytes = try readFile(path, limit: Configuration.maximumFileSize).get()
        let text = try ConfigurationText(bytes)
        request.text = String(decoding: bytes, as: UTF8.self)
        request.files = text.readFiles(beside: path)
    } catch {
        throw CommandFailure("\(path): \((error as? FileFailure)?.text ?? "\(error)")")
    }
    return try submitChange("apply", request, arguments)
}

private func submitChange(_ verb: String, _ request: ConfigurationRequest, _ arguments: Arguments) throws -> Int32 {
    // The node would also reject the request, but only after the secrets had crossed the network.
    guard arguments.text("node") == nil else {
        throw UsageError("config \(verb) works only over the local admin socket; run it on a node, without --node")
    }
    let client = try AdminClient(arguments, invalidConfiguration: 1, needsFile: verb == "apply").withLongTimeout
    let endpoint = verb == "apply" ? Endpoints.applyConfiguration : Endpoints.rollBackConfiguration
    let asks = !arguments.has("yes") && !arguments.has("dry-run")
    if asks { try requireTerminal() }
    var request = request
    (request.by, request.reason, request.dryRun) = (
        operatorName, arguments.text("reason"), asks || arguments.has("dry-run")
    )
    let answer = try client.call(endpoint, request)
    guard asks, !answer.isInvalid else { return try reportConfigurationChange(answer, arguments) }
    for line in differenceLines(answer) + nodeStateLines(answer) { Output.writeError(line) }
    guard Output.confirmChange("write and reload the configuration?") else { return 1 }
    request.dryRun = false
    return try reportConfigurationChange(client.call(endpoint, request), arguments, showsDifference: false)
}

func reportConfigurationChange(_ answer: ConfigurationAnswer, _ arguments: Arguments, showsDifference: Bool = true)
    throws
    -> Int32
{
    if arguments.has("json") {
        Output.write(try JSONText.bytes(answer))
    } else {
        for line in (showsDifference ? differenceLines(answer) : []) + nodeStateLines(answer) { Output.writeLine(line) }
    }
    if answer.isInvalid { throw CommandFailure("no node was changed") }
    let missed = answer.nodes.filter { $0.state == .missed }.map(\.name).joined(separator: ", ")
    guard missed.isEmpty else { throw CommandFailure("missed \(missed); fix the cause, then repeat the command") }
    return 0
}

/// Nodes with the same difference share a paragraph.
private func differenceLines(_ answer: ConfigurationAnswer) -> [String] {
    var names: [[String]: [String]] = [:]
    for node in answer.nodes {
        let lines: [String] = node.difference + node.warnings.map { "warning: \($0)" }
        if !lines.isEmpty { names[lines.map { "  " + printable($0) }, default: []].append(node.name) }
    }
    let paragraphs: [[String]] = names.map { ["on \($1.joined(separator: ", ")):"] + $0 }
    return Array(paragraphs.sorted { $0[0] < $1[0] }.joined())
}

private func nodeStateLines(_ answer: ConfigurationAnswer) -> [String] {
    answer.nodes.map { node in
        let detail = node.error ?? node.changed.joined(separator: ", ")
        let restart = node.restart.isEmpty ? "" : "; needs a restart for: \(node.restart.joined(separator: ", "))"
        return printable("\(node.name): \(node.state)\(detail.isEmpty ? "" : ": ")\(detail)\(restart)")
    }
}

extension AdminClient {
    /// This client with a timeout that is long enough to validate and then apply a change with large files on all nodes.
    var withLongTimeout: AdminClient {
        var client = self
        client.timeout = .minutes(10)
        return client
    }
}
