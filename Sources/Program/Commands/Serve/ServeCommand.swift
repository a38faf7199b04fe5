internal import AdminTypes
internal import ClusterStatus
internal import Configuration
internal import Glibc
internal import NodeServices
internal import Platform
internal import Primitives

let serveCommands = [
    CommandSpec(
        nameWords: ["serve"], summary: "runs a node",
        options: [OptionSpec("config", "FILE", "the configuration file (see baton config example)")],
        examples: ["baton serve --config /etc/baton/baton.json5"],
        action: .serve),
    CommandSpec(
        ["config", "check"], "reports all errors and warnings in a configuration file", arguments: "[FILE]",
        options: [
            OptionSpec("config", "PATH", "checks FILE as if it were installed at this path"),
            OptionSpec("user", "NAME", "the user that the node runs as (see below)"),
            OptionSpec("json", nil, "prints JSON: errors[] and warnings[], each {path, line, text}"),
        ],
        examples: [
            "baton config check /etc/baton/baton.json5", "baton config check new.json5 --config /etc/baton/baton.json5",
        ],
        run: checkConfiguration),
    CommandSpec(
        ["config", "example"], "prints an example configuration with comments",
        examples: ["baton config example > baton.json5"]
    ) { arguments in
        _ = try arguments.positionals(0...0, "no arguments")
        Output.write(Configuration.example)
        return 0
    },
]

/// Whether a zone may fail. The file has only this node's zone, so the running node is asked for the others.
private func zoneFailureTolerance(_ configuration: Configuration) -> (text: String, isWarning: Bool)? {
    guard let zone = configuration.node.zone, configuration.cluster.listen != nil else { return nil }
    var client = AdminClient(.unix(configuration.node.dataDirectory + "/admin.sock"))
    client.timeout = .seconds(3)
    guard let status = try? client.call(Endpoints.status),
        status.nodes.contains(where: { $0.name == configuration.node.name && $0.zone == zone })
    else { return ("whether a zone may fail is unknown until the node runs in its zone", false) }
    guard let zones = status.zones else { return ("no zone may fail: no node is in another zone", true) }
    return (zones.summary, !zones.mayFail)
}

/// Whether the file names others by relative paths, and none of them is beside it.
private func mayBeCopy(_ path: String) -> Bool {
    // The check has already reported a file that cannot be read or parsed.
    guard unreadableReason(path) == nil, let text = FileContent.read(path).flatMap({ try? ConfigurationText($0) })
    else { return false }
    let directory = path.split(atLast: "/")?.before ?? "."
    let names = text.referencedFiles.map(\.path).filter { !$0.hasPrefix(bytes: "/") }
    return !names.isEmpty && names.allSatisfy { access("\(directory)/\($0)", F_OK) != 0 }
}

private func checkConfiguration(_ arguments: Arguments) async throws -> Int32 {
    let path =
        try arguments.positionals(0...1, "one configuration file").first ?? arguments.text("config")
        ?? DefaultConfiguration.requirePath(or: "FILE")
    let installedPath = arguments.text("config") ?? path
    var reading = try Configuration.$draftFilesByPath.withValue([installedPath: path]) {
        try ServiceConfigurationCheck.loadAsServiceUser(
            installedPath, user: arguments.text("user"), isDraft: installedPath != path)
    }
    if let refusal = reading.configuration.flatMap({ DataDirectoryFiles(path: $0.node.dataDirectory).refusal(of: $0) })
    {
        reading.errors.append(ConfigurationProblem(path: "node.dataDirectory", line: 0, text: refusal))
        reading.configuration = nil
    }
    let zones = reading.configuration.flatMap(zoneFailureTolerance)
    if let zones, zones.isWarning {
        reading.warnings.append(ConfigurationProblem(path: "node.zone", line: 0, text: zones.text))
    }
    if arguments.has("json") {
        Output.write(try ConfigurationCheckText.json(reading))
    } else {
        for error in reading.errors { Output.writeLine("\(path): \(error)") }
        for warning in reading.warnings { Output.writeLine("\(path): warning: \(warning)") }
        if let zones, !zones.isWarning { Output.writeLine("\(path): \(zones.text)") }
        if let quota = reading.configuration?.canaryQuotaDescription { Output.writeLine("\(path): \(quota)") }
        if reading.configuration != nil {
            Output.writeLine(
                "\(path): fine\(reading.warnings.isEmpty ? "" : ", with \(countWithNoun(reading.warnings.count, "warning"))")"
            )
        } else {
            Output.writeLine("\(path): \(countWithNoun(reading.errors.count, "error"))")
            if !arguments.has("config"), mayBeCopy(path) {
                Output.writeError(
                    "note: relative paths start beside the file; to check a copy, add --config /etc/baton/baton.json5")
            }
        }
    }
    return reading.configuration == nil ? 1 : 0
}
