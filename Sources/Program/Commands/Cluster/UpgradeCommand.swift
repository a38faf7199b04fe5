internal import AdminTypes
internal import Cluster
internal import ClusterStatus
internal import Configuration
internal import NodeServices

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
        for note in reading.upgradeNotes { addFinding("configuration", .warn, "\(path): \(note)") }
    }

    /// - Parameter status: Decodes the whole status. It is not called if a release is too old for that.
    mutating func checkCluster(
        _ releases: ClusterReleases, readable: ClosedRange<UInt32>, version: String, status: () throws -> StatusAnswer
    ) rethrows {
        let status = releases.tooOld.isEmpty ? try status() : nil
        for obstacle in status?.startObstacles ?? [] { addFinding("configuration", .fail, obstacle.text) }
        let old = releases.nodes.filter { $0.version != version }.map(\.nameAndRelease)
        addFinding(
            "version", .pass,
            old.isEmpty ? "all nodes run \(version)" : "\(version) would replace the version on \(formatList(old))")
        checkProtocols(releases, readable: readable)
        if releases.nodes.count == 1 {
            addFinding("copies", .warn, "this is a single node: clients get 421 while it restarts, and try again later")
        } else if let missing = status.flatMap(WaitGoal.canLoseOne.unmetReason) {
            addFinding("copies", .fail, "\(missing); first run: baton wait --for can-lose-one")
        } else if status != nil {
            addFinding(
                "copies", .pass, "any one node can be stopped; begin with baton drain, as upgrading.md describes")
        }
    }

    private mutating func checkProtocols(_ releases: ClusterReleases, readable: ClosedRange<UInt32>) {
        let finalize = "baton cluster finalize \(readable.lowerBound)"
        let offlineWay = "or stop all nodes, install this version, and run \(finalize) on each host"
        let hasPeers = releases.nodes.count > 1
        let unfinalized = releases.names { $0.lowerBound < readable.lowerBound }
        let unknown = releases.nodes.filter { $0.versions == nil || $0.release == nil }.map(\.name)
        if let newer = releases.names(where: { $0.lowerBound > readable.upperBound }) {
            addFinding(
                "protocol", .fail,
                "this version supports protocols \(readable.lowerBound)-\(readable.upperBound) and cannot read the data of \(newer); use a later version"
            )
        } else if hasPeers, !releases.tooOld.isEmpty {
            addFinding(
                "protocol", .fail,
                "this version cannot run beside \(formatList(releases.tooOld)); either upgrade all nodes to "
                    + "\(Release.oldestPeer) (\(Release.intermediateStep)) and run \(finalize) first, \(offlineWay)")
        } else if hasPeers, let unfinalized {
            addFinding(
                "protocol", .fail,
                "the cluster is not finalized on \(unfinalized); either run \(finalize) on \(Release.oldestPeer) first, "
                    + offlineWay)
        } else if hasPeers, !unknown.isEmpty {
            addFinding(
                "protocol", .warn,
                "the version on \(formatList(unknown)) is unknown; it must be \(Release.oldestPeer) or later")
        } else {
            addFinding("protocol", .pass, "this version can communicate with every node and read their data")
            guard unfinalized != nil else { return }
            addFinding(
                "finalize", .warn,
                "this version migrates the data directory when it starts; only a copy of it allows a return to the old state"
            )
        }
    }
}

/// The part of the status that every release gives.
struct ClusterReleases: Decodable {
    struct Member: Decodable {
        let name: String
        let version: String?
        let protocols: String
        let alive: Bool

        var release: Release? { version.flatMap(Release.init) }
        var versions: ClosedRange<UInt32>? { VersionGate.parseAnnouncedRange(protocols) }
        var nameAndRelease: String { "\(name) (\(version ?? "unknown"))" }
    }

    let nodes: [Member]

    var tooOld: [String] { nodes.filter { $0.release?.isTooOldAsPeer == true }.map(\.nameAndRelease) }

    /// The live nodes whose cluster versions match, in words; nil if there are none. Those of a dead node may be outdated.
    fileprivate func names(where matches: (ClosedRange<UInt32>) -> Bool) -> String? {
        let found = nodes.filter { $0.alive && $0.versions.map(matches) == true }
        return found.isEmpty ? nil : formatList(found.map { "\($0.name) (\($0.protocols))" })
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
        let status = try client.responseBody(from: Endpoints.status)
        try answer.checkCluster(
            client.decode(status), readable: VersionGate.readableVersions, version: BatonVersion.current
        ) { try client.decode(status) }
    }
    try arguments.printResult(answer) {
        Output.write(
            Finding.text(answer.lines.map { Finding(result: $0.result, labelCells: [$0.check], text: $0.text) }))
    }
    return answer.lines.contains { $0.result == .fail } ? 1 : 0
}
