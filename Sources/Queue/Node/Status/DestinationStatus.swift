internal import Primitives
internal import Routing

/// Reports backed-off destinations for `status`.
extension DestinationBackOffs {
    /// `status` reports a problem when at least this many messages are parked.
    static let parkedProblemThreshold = 100

    /// The number of domains that are backed off. Most tracked domains are not.
    var backedOffCount: Int {
        var count = 0
        all.forEach { _, destination in if destination.phase != .belowThreshold { count += 1 } }
        return count
    }

    /// The backed-off destinations with the most parked messages.
    func mostBacklogged(_ most: Int, at now: Now) -> [NodeStatus.DestinationStatus] {
        var found: [(parked: Int, since: Instant, key: DestinationKey)] = []
        all.forEach { key, destination in
            if destination.phase != .belowThreshold {
                found.append((destination.parked.count, destination.firstFailureAt, key))
            }
        }
        found.sort { ($1.parked, $0.since, $0.key.slot) < ($0.parked, $1.since, $1.key.slot) }
        return found.prefix(most).map { status(of: $0.key, at: now) }
    }

    private func status(of key: DestinationKey, at now: Now) -> NodeStatus.DestinationStatus {
        let destination = all[key]
        var state = NodeStatus.DestinationStatus.State.opening
        var nextProbe: Duration?
        switch destination.phase {
        case .belowThreshold: break
        case .closed(let until):
            state = .closed
            nextProbe = max(.zero, until - now.instant)
        case .open(let window): if window == 1 { state = .probing }
        }
        return NodeStatus.DestinationStatus(
            domain: destination.name, state: state,
            parked: destination.parked.count, failures: destination.failures,
            since: now.wall + (destination.firstFailureAt - now.instant), nextProbe: nextProbe,
            lastReply: destination.lastReply.description)
    }

    /// Adds the domains whose mail is parked, or would be if it came now.
    func addRestraints(of upstream: UpstreamID, to list: inout RestraintList) {
        all.forEach { _, destination in
            guard destination.lastSource?.upstream == upstream else { return }
            let probe = if case .closed(let until) = destination.phase { until } else { list.now }
            guard list.now < probe || !destination.parked.isEmpty else { return }
            let mail = destination.onlyMailbox == nil ? "mail to" : "mail to one mailbox at"
            list.add(.parking, "\(mail) \(destination.name)", reply: destination.lastReply.description, until: probe)
        }
    }

    /// A single problem for all backed-off destinations, which names the worst and counts the others.
    func problem(at now: Now) -> Problem? {
        guard parkedCount >= DestinationBackOffs.parkedProblemThreshold, let worst = mostBacklogged(1, at: now).first
        else {
            return nil
        }
        let others = backedOffCount - 1
        let duration = (now.wall - worst.since).shortDescription
        let automaticAction: String
        switch worst.state {
        case .closed:
            let next = (worst.nextProbe ?? .zero).shortDescription
            automaticAction =
                "probes it with one message at a time, next in \(next); sends the rest as soon as it accepts mail"
        case .probing: automaticAction = "is probing it with one message; sends the rest as soon as it accepts mail"
        case .opening: automaticAction = "increases the sending rate with each message that it accepts"
        }
        return Problem(
            .destinationDeferred, severity: .warning, subject: "queue",
            summary: "\(worst.domain) has been deferring mail for \(duration)"
                + (others > 0 ? " · \(others) other domain\(others == 1 ? "" : "s") too" : ""),
            remoteReply: worst.lastReply,
            affectedMessageCount: parkedCount,
            effect: "messages wait without delaying other mail; none bounces before its lifetime ends",
            automaticAction: automaticAction,
            remedy: [.step("list all destinations", run: "baton queue summary --by destination")])
    }
}
