internal import AdminTypes
internal import ClusterStatus
internal import Configuration
internal import EventLoop
internal import Glibc
internal import NodeServices
internal import Platform
internal import Primitives
internal import Relay

/// Restarts the service. The data of a `former` node is set aside, provided that it holds no mail.
func restartNodeService(_ files: SetupFiles, replacing former: String?) throws {
    func systemctl(_ action: String) throws {
        guard system("systemctl \(action) baton") == 0 else {
            throw CommandFailure(
                "systemctl \(action) baton failed; see: journalctl -u baton -n 5. "
                    + "Once the node runs, continue with: baton setup --print ports (or urls, invitation)")
        }
    }
    let reading = try ServiceConfigurationCheck.loadAsServiceUser(files.configurationPath)
    let data = try files.requireValid(reading, or: "the node was not started").node.dataDirectory
    if let former {
        if let obstacle = AdminClient.local(data).waitForEmptyQueue() {
            throw CommandFailure(
                "the node was not started, because the former node \(former) may still have mail (\(obstacle)). Try "
                    + "again when its queue is empty, or give up that mail: systemctl stop baton; mv \(data) \(data).before"
            )
        }
        try systemctl("stop")
        // Move the files into a subdirectory, because the data directory may be a mount point. Move `node.json` last, because it
        // identifies the owner of any files that remain after an interruption.
        let (entries, kept) = (try directoryEntries(data), "\(data)/before-\(time(nil))")
        guard mkdir(kept, 0o700) == 0 else { throw SetupFiles.errnoFailure(kept) }
        for name in entries.filter({ !["lost+found", "node.json"].contains($0) }) + ["node.json"] {
            guard rename("\(data)/\(name)", "\(kept)/\(name)") == 0 else {
                throw SetupFiles.errnoFailure("\(data)/\(name)")
            }
        }
        Output.writeLine(
            "the former node \(former) had no mail; its data, with any keys, users and history, is kept in \(kept)")
    }
    try systemctl("restart")
    Output.writeLine("started the node")
}

/// Prints the result of `baton doctor` for each upstream, and whatever else needs attention on this node.
func runDoctorOnNewNode(at data: String) {
    do {
        var answer = try AdminClient.local(data).call(Endpoints.examination.withLocalScope)
        let hasUnknownName = answer.lines.contains { $0.check == "name" && $0.result == .warn }
        answer.lines.removeAll { line in
            // A new node's peers may not be set up yet, and no feedback can have arrived.
            line.check == "peer" || line.result == .warn && ["feedback", "name"].contains(line.check)
                || line.result == .pass && !["session", "login"].contains(line.check)
        }
        if !answer.lines.isEmpty { Output.write("\n" + DoctorText.text(answer)) }
        if hasUnknownName {
            Output.writeError("note: some upstreams require a host name that is in the DNS; set one with --hostname")
        }
    } catch {
        Output.writeError(
            "warning: the node is untested (\((error as? CommandFailure)?.text ?? "\(error)")); run: baton doctor")
    }
}

extension AdminClient {
    /// A client of the node that uses this data directory.
    static func local(_ data: String) -> AdminClient { AdminClient(.unix(data + "/admin.sock")) }

    /// Nil if the node does not respond promptly.
    private var statusIfResponsive: StatusAnswer? {
        var client = self
        client.timeout = .seconds(5)
        return try? client.call(Endpoints.status)
    }

    var isAnswering: Bool { statusIfResponsive != nil }

    /// Waits for an empty queue. Returns what is in the way if that takes too long.
    fileprivate func waitForEmptyQueue() -> String? {
        let end = Clock.instant() + .seconds(10)
        while true {
            let obstacle: String? =
                if let statusIfResponsive { WaitGoal.empty.unmetReason(statusIfResponsive) } else {
                    "it does not respond"
                }
            if obstacle == nil || Clock.instant() >= end { return obstacle }
            usleep(200_000)
        }
    }
}
