internal import AdminTypes
internal import ClusterStatus
internal import EventLoop
internal import Glibc
internal import NodeServices
internal import Primitives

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
            Output.writeError(
                "note: some upstreams require a host name that is in the DNS; publish this one, or set another with --hostname"
            )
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
    func waitForEmptyQueue() -> String? {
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
