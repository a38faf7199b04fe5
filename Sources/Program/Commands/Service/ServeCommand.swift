internal import Configuration

let serveCommands = [
    CommandSpec(
        path: ["serve"], summary: "runs a node",
        options: [OptionSpec("config", "FILE", "the configuration file (see baton config example)")],
        examples: ["baton serve --config /etc/baton/baton.json5"],
        action: .serve),
    CommandSpec(
        ["config", "check"], "reports all errors and warnings in a configuration file", arguments: "[FILE]",
        options: [
            OptionSpec("user", "NAME", "the user that the node runs as (see below)"),
            OptionSpec("json", nil, "prints JSON: errors[] and warnings[], each {path, line, text}"),
        ],
        examples: ["baton config check /etc/baton/baton.json5"],
        run: check),
    CommandSpec(
        ["config", "example"], "prints an example configuration with comments",
        examples: ["baton config example > baton.json5"]
    ) { arguments in
        _ = try arguments.plain(0...0, "no arguments")
        Output.write(Configuration.example)
        return 0
    },
]

private func check(_ arguments: Arguments) async throws -> Int32 {
    let path = try arguments.plain(0...1, "one configuration file").first ?? DefaultConfiguration.require(or: "FILE")
    let reading = try ServiceCheck.load(path, user: arguments.text("user"))
    if arguments.has("json") {
        Output.write(try ConfigurationCheckText.json(reading))
    } else {
        for error in reading.errors { Output.line("\(path): \(error)") }
        for warning in reading.warnings { Output.line("\(path): warning: \(warning)") }
        if reading.configuration != nil {
            Output.line(
                "\(path): fine\(reading.warnings.isEmpty ? "" : ", with \(counted(reading.warnings.count, "warning"))")"
            )
        } else {
            Output.line("\(path): \(counted(reading.errors.count, "error"))")
        }
    }
    return reading.configuration == nil ? 1 : 0
}
