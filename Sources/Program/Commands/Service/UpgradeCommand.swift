internal import AdminTypes
internal import Cluster
internal import ClusterStatus
internal import Configuration
internal import NodeServices
internal import Relay

let upgradeCommands = [
    CommandSpec(
        ["upgrade"], "checks whether a node can be upgraded to this binary now",
        options: [OptionSpec("check", nil, "required; the command only checks, and installs nothing")]
            + AdminClient.options,
        examples: ["./baton upgrade --check"], run: upgrade)
]

struct UpgradeAnswer: Codable, Equatable {
    struct Line: Codable, Equatable {
        var check: String
        var result: ExaminationAnswer.Result
        var text: String
    }

    var lines: [Line] = []

    mutating func addFinding(_ check: String, _ result: ExaminationAnswer.Result, _ text: String) {
        lines.append(Line(check: check, result: result, text: text))
    }

    mutating func checkConfiguration(_ path: String, _ reading: Configuration.LoadResult) {
        for error in reading.errors { addFinding("configuration", .fail, "\(path): \(error)") }
        for warning in reading.warnings { addFinding("configuration", .warn, "\(path): \(warning)") }
        if reading.errors.isEmpty, reading.warnings.isEmpty {
            addFinding("configuration", .pass, "\(path) is valid for this version")
        }
    }

    mutating func checkCluster(_ status: StatusAnswer, readable: ClosedRange<UInt32>, version: String) {
        for obstacle in status.startObstacles { addFinding("configuration", .fail, obstacle.text) }
        let old = status.nodes.filter { $0.version != version }.map { "\($0.name) (\($0.version ?? "unknown"))" }
        addFinding(
            "version", .pass,
            old.isEmpty ? "all nodes run \(version)" : "\(version) would replace the version on \(formatList(old))")
        checkProtocolVersions(of: status.nodes, readable: readable)
        reportAutomaticFinalization(of: status.nodes)
        if status.nodes.count == 1 {
            addFinding("copies", .warn, "this is a single node: clients get 421 while it restarts, and try again later")
        } else if let missing = WaitGoal.canLoseOne.unmetReason(status) {
            addFinding("copies", .fail, "\(missing); first run: baton wait --for can-lose-one")
        } else {
            addFinding(
                "copies", .pass, "any one node can be stopped; begin with baton drain, as upgrading.md describes")
        }
    }

    private mutating func reportAutomaticFinalization(of nodes: [StatusAnswer.NodeAnswer]) {
        let ranges = nodes.compactMap { VersionGate.parseAnnouncedRange($0.protocols) }
        guard !ranges.contains(where: VersionGate.isTooOld),
            ranges.contains(where: {
                $0.lowerBound < VersionGate.autoFinalizeVersion
                    && $0.upperBound == VersionGate.oldestSupportedPeer.version
            })
        else { return }
        addFinding(
            "finalize", .warn,
            "once all nodes are upgraded and up, the cluster finalizes itself to version \(VersionGate.autoFinalizeVersion). That turns on "
                + "resending, holds on senders and alerts. You can then return to \(VersionGate.oldestSupportedPeer.release), but to no "
                + "earlier release")
    }

    private mutating func checkProtocolVersions(of nodes: [StatusAnswer.NodeAnswer], readable: ClosedRange<UInt32>) {
        func names(where matches: (ClosedRange<UInt32>) -> Bool) -> String? {
            let found = nodes.filter { VersionGate.parseAnnouncedRange($0.protocols).map(matches) == true }
            return found.isEmpty ? nil : formatList(found.map { "\($0.name) (\($0.protocols))" })
        }
        // A single node can skip releases, because the data of every release opens.
        let hasPeers = nodes.count > 1
        let oldest = VersionGate.oldestSupportedPeer.release
        let unknown = nodes.filter { VersionGate.parseAnnouncedRange($0.protocols) == nil }.map(\.name)
        if hasPeers, let old = names(where: VersionGate.isTooOld) {
            addFinding(
                "protocol", .fail, "this version cannot communicate with \(old); upgrade all nodes to \(oldest) first")
        } else if let newer = names(where: { $0.lowerBound > readable.upperBound }) {
            addFinding(
                "protocol", .fail,
                "this version supports protocols \(readable.lowerBound)-\(readable.upperBound) and cannot read the data of \(newer); use a later version"
            )
        } else if hasPeers, !unknown.isEmpty {
            addFinding(
                "protocol", .warn, "the version on \(formatList(unknown)) is unknown; it must be \(oldest) or later")
        } else {
            addFinding("protocol", .pass, "this version can communicate with every node and read their data")
        }
    }
}

private func upgrade(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    guard arguments.has("check") else {
        throw UsageError(
            "--check is missing: this command only checks; install with the package manager (apt install ./baton_….deb)"
        )
    }
    var answer = UpgradeAnswer()
    let isElsewhere = ["data", "socket", "node"].contains(where: arguments.has)
    let path = arguments.text("config") ?? (isElsewhere ? nil : DefaultConfiguration.findPath())
    var client: AdminClient?
    if let path {
        let reading = try ServiceConfigurationCheck.loadAsServiceUser(path)
        answer.checkConfiguration(path, reading)
        client = reading.configuration.map { AdminClient(.unix($0.adminSocketPath)) }
    }
    if isElsewhere || path == nil { client = try AdminClient(arguments) }
    if let client {
        answer.checkCluster(
            try client.call(Endpoints.status), readable: VersionGate.readableVersions, version: BatonVersion.current)
    }
    try arguments.printResult(answer) {
        Output.write(
            Finding.text(answer.lines.map { Finding(result: $0.result, labelCells: [$0.check], text: $0.text) }))
    }
    return answer.lines.contains { $0.result == .fail } ? 1 : 0
}
