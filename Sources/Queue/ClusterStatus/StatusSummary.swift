internal import Primitives

/// The first line of `baton status` without its time.
struct StatusSummary {
    let status: StatusAnswer
    let outcome: MailFlowHealthAnswer

    var text: String {
        if status.isFindingPeers { return "starting: \(status.from) is looking for the other nodes" }
        return "\(briefText) · \(faultToleranceText)"
    }

    fileprivate var briefText: String {
        let count = isWarned ? ", \(status.warnings) warning\(status.warnings == 1 ? "" : "s")" : ""
        return "\(status.verdict.rawValue)\(count): \(mailText)"
    }

    private var isWarned: Bool { status.verdict == .healthy && status.warnings > 0 }

    private var mailText: String {
        guard outcome.acceptance == .normal, outcome.delivery == .normal else { return outcome.summary }
        if status.isMostlyUnknown { return "the state of most mail is unknown" }
        return status.isDeliveryUnknown ? "accepting, delivery unknown" : outcome.summary
    }

    private var faultToleranceText: String {
        let copies = status.copies
        if copies.nodes < copies.wanted, !status.ready { return "\(copies.nodes) of \(copies.wanted) nodes known" }
        guard copies.majority else {
            return "\(copies.liveNodes) of \(copies.nodes) nodes alive, \(copies.needed) needed"
        }
        guard status.silentLiveNodes.isEmpty else { return "no response from \(status.silentLiveNodes.joinedAsList())" }
        let disks = "\(copies.fewest) disk\(copies.fewest == 1 ? "" : "s")"
        let nodes = "\(copies.mayFail) node\(copies.mayFail == 1 ? "" : "s")"
        return "\(isWarned ? "all" : "every message") on \(disks) · \(nodes) may fail"
    }
}

extension StatusAnswer {
    /// The `summary` without the copies and the nodes that may fail.
    package var briefSummary: String {
        outcome.map { StatusSummary(status: self, outcome: $0).briefText } ?? summary
    }
}
