package import ClusterStatus
import Node
import Primitives
import Routing
import SMTP

/// Compares what `baton status` says with the simulator's own records (`ops/docs/reference/health.md`).
extension Simulation {
    /// How long the headline may take to follow what happens to mail.
    static let maximumStatusLag = Duration.seconds(60)

    /// What `baton status` shows on this node, which asks the peers that it reaches. Nil if the node does not respond.
    package func clusterStatus(at node: Int = 0) -> StatusAnswer? {
        guard let own = localStatus(of: machines[node]) else { return nil }
        let reached = machines[node].peers.keys.sorted().filter { !network.isCut[node][$0] && !network.isCut[$0][node] }
        let others = reached.compactMap { localStatus(of: machines[$0]) }
        let silent = (own.peers ?? []).map(\.name).filter { !others.map(\.from).contains($0) }
        return StatusMerge(own, others: others, unresponsiveNodeNames: silent).mergedStatus
    }

    private func localStatus(of machine: Machine) -> StatusAnswer? {
        guard machine.isRunningUnpaused, let status = status(of: machine.index) else { return nil }
        return StatusAnswer(
            status, of: machine.replica, cluster: plan.configuration.cluster, replicas: plan.configuration.replicas,
            upFor: clock - Simulation.startInstant)
    }

    /// No node may call the cluster healthy while mail suffers.
    func checkMailDelayIsReported() {
        guard let mailDelayDescription else { return }
        totals.statusReadsDuringDelays += 1
        for machine in liveMachines {
            guard let status = clusterStatus(at: machine.index), status.verdict == .healthy else { continue }
            fail("\(mailDelayDescription), but \(machine.name) says '\(status.summary)': \(status.flow.all)")
        }
    }

    func checkHealthy(_ when: String) {
        for machine in liveMachines {
            guard let status = clusterStatus(at: machine.index), status.verdict != .healthy else { continue }
            let problems = status.problems.map { "\($0.severity) \($0.name): \($0.summary)" }
            fail("\(machine.name) says '\(status.summary)' \(when): \(problems)")
        }
    }

    /// Describes how mail has suffered for `maximumStatusLag`; nil if it has not.
    private var mailDelayDescription: String? {
        let mail = oracle.messageIDsInOrder.compactMap { oracle.messages[$0] }
        let overdue = mail.filter(isOverdue)
        guard let newest = overdue.map(\.submittedAt).max() else { return nil }
        func departures(of mail: [TrackedMessage]) -> [Instant] {
            mail.flatMap { Set($0.recipients.compactMap(\.deliveryCommittedAt)) }
        }
        func recent(_ mail: [TrackedMessage]) -> Int {
            departures(of: mail).count { clock - $0 < Simulation.maximumStatusLag }
        }
        if !departures(of: mail).contains(where: { $0 > newest + .seconds(-1) }) {
            return "\(overdue.count) messages wait, such as \(overdue[0].id.abbreviation), and nothing has left since"
        }
        if overdue.count >= 3, overdue.count * 5 > recent(mail) {
            return
                "\(overdue.count) messages wait, such as \(overdue[0].id.abbreviation), and only \(recent(mail)) have left"
        }
        for (domain, own) in Dictionary(grouping: overdue, by: \.senderDomain)
        where own.count >= 3 && own.count > recent(mail.filter { $0.senderDomain == domain }) {
            return "\(own.count) messages from \(domain) wait"
        }
        return nil
    }

    /// Whether a client's message should have left long ago, and not because of its recipients, its sender or an operator.
    private func isOverdue(_ message: TrackedMessage) -> Bool {
        var age = clock - message.submittedAt
        if case .interval(let seconds) = message.options.hold {
            // Only the wall time of the release is stored, so a clock that has stepped back postpones it.
            for machine in machines { age = min(age, message.acceptedAt.map { machine.now(clock).wall - $0 } ?? age) }
            age -= .seconds(Int64(seconds))
        }
        guard message.answer == .queued, message.isPending, message.isNewestFrameCommitted, !message.isDamaged,
            !message.wasReleased, age >= Simulation.maximumStatusLag
        else { return false }
        return message.recipients.contains { recipient in
            guard recipient.finalState == nil, !recipient.isHeld, recipient.resentFromUpstreams.isEmpty else {
                return false
            }
            // Mail that is on its way to another upstream may be waiting for its own domain's MX host.
            let mayGoDirect = upstreams.contains { $0.settings.kind == .mx }
            guard let deferral = recipient.deferral, !(deferral.isFailover && mayGoDirect) else { return !mayGoDirect }
            let isRelayed = upstreams.contains { $0.name == deferral.upstream && $0.settings.kind == .smtp }
            let against = ReplyClassifier.standard.classify(deferral.reply, at: nil, provider: nil).attribution
            let isRecipientsFault =
                against == .recipient || against == .domain || [1, 2].contains(deferral.reply.enhanced?.subject)
            return isRelayed && !deferral.isGreylisting && !isRecipientsFault
        }
    }

    /// Kills as many nodes as `status` says may fail. Mail must still be accepted and delivered.
    func checkClaimedFaultTolerance() {
        guard violation == nil, !liveMachines.isEmpty, let status = clusterStatus(at: random.pick(liveMachines).index),
            status.copies.mayFail > 0
        else { return }
        totals.faultToleranceChecks += 1
        let victims = liveMachines.shuffled(using: &random).prefix(status.copies.mayFail)
        let earlier = oracle.unfinished
        for machine in victims { killProcess(machine, losing: .unsynced, restarts: false) }
        run(for: plan.configuration.lease * 3 + .seconds(10))
        let sent = liveMachines.compactMap { send(to: ["r\(nextMessageSerialNumber)@example.org"], at: $0.index) }
        let deadline = clock + .minutes(3)
        while violation == nil, clock < deadline, !(earlier + sent).allSatisfy(isFinished) { run(for: .seconds(1)) }
        let accepted = sent.filter { oracle.messages[$0]?.answer == .queued }
        let left = (earlier + accepted).count { !isFinished($0) }
        if accepted.isEmpty || left > 0 {
            fail(
                "\(status.from) said '\(status.summary)', but without \(victims.map(\.name)) "
                    + (accepted.isEmpty ? "no mail is accepted" : "\(left) messages are not delivered"))
        }
    }
}

extension TrackedMessage {
    fileprivate var senderDomain: String { reversePath.map { Address(parsed: $0).domainKey } ?? "" }
}
