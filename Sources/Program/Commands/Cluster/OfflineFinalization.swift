internal import CommandSupport
internal import Configuration
internal import Glibc
internal import Migration
internal import NodeServices

/// `baton cluster finalize` on a host whose node does not run. It migrates this host's data directory.
struct OfflineFinalization {
    private let configuration: Configuration

    /// Nil if the node runs, or if there is no data directory that needs the offline way.
    init?(_ arguments: Arguments) throws {
        guard !["node", "socket"].contains(where: arguments.has) else { return nil }
        if let data = arguments.text("data") {
            guard OfflineMigration.isNeeded(in: data), AdminClient.local(data).isAbsent else { return nil }
            throw UsageError("the node does not run; to migrate its data, replace --data with --config FILE")
        }
        guard let path = arguments.text("config") ?? DefaultConfiguration.findPath() else { return nil }
        let reading = Configuration.load(path: path, readsNamedFiles: false)
        // A running node is reached as by any other command, which reports an invalid file.
        guard let configuration = reading.configuration, AdminClient(.unix(configuration.adminSocketPath)).isAbsent
        else { return nil }
        let data = configuration.node.dataDirectory
        guard access(data + "/node.json", F_OK) == 0 || errno != ENOENT else {
            throw CommandFailure(
                "no node runs, and \(data) has no data to migrate; check the path and its volume", exitStatus: 3)
        }
        self.configuration = configuration
    }

    func run(to version: Int, _ arguments: Arguments) async throws -> Int32 {
        let (path, target) = (configuration.node.dataDirectory, Migration.version)
        guard version == target else {
            throw CommandFailure("the node does not run, so only this is possible: baton cluster finalize \(target)")
        }
        let migration = try asOwner { try OfflineMigration(configuration) }
        if migration.isVersionTooLow {
            for address in try await migration.requireStoppedPeers() {
                Output.writeError("warning: \(address) cannot be reached; make sure that no node runs there")
            }
            try confirm(
                "migrate \(path) to version \(target)? Only a copy of it allows a return to the old state", arguments)
        }
        let report = try asOwner(migration.run)
        for warning in report.warnings { Output.writeError("warning: \(printable(warning))") }
        var lines = [
            report.formerVersion.map { "migrated \(path) from version \($0) to \(target)" }
                ?? "\(path) needs no migration"
        ]
        if case let members = migration.members, members.count > 1 {
            lines.append("do the same on each host that still has old data, before you start any node there")
            lines.append(
                "the members are \(formatList(members)); mail is accepted once \(members.count / 2 + 1) of them run")
            lines.append("remove a member that no longer exists with: baton node forget NODE")
        }
        let answer = DoneAnswer(text: lines.joined(separator: "\n"))
        try arguments.printResult(answer) { Output.writeLine(answer.text) }
        return 0
    }

    /// The node could not use files that root has created.
    private func asOwner<Value>(_ work: () throws -> Value) throws -> Value {
        guard let owner = try ServiceAccount(nil, orOwnerOf: configuration.node.dataDirectory, nil) else {
            return try work()
        }
        return try owner.impersonate(remedy: "run the command as that user") { Result(catching: work) }.get()
    }
}
