internal import Cluster
package import ClusterStatus
internal import EventLoop
package import Node
package import NodeServices
internal import Platform
internal import Primitives
internal import Submission
internal import Synchronization

/// Sends the cluster's problems to the alert channels (ops/docs/reference/alerts.md).
///
/// The first three live nodes by name watch the status and exchange their ledgers. For each channel, the watching node
/// with the fewest failed attempts sends the alerts. Sending never waits for a disk or a majority.
package final class AlertDispatcher: ProblemSource, Sendable {
    private struct ChannelState {
        let name: String
        var ledger = AlertLedger()
        var isSending = false
        /// Whether sending to this channel has failed repeatedly on every watching node.
        var isFailing = false
        var lastAttemptAt: Instant?
    }

    private static let watchingNodeCount = 3
    /// The interval between heartbeats, and between resends to Alertmanager, which resolves alerts that are not repeated.
    private static let repeatInterval = Duration.seconds(30)

    private let services: NodeServices
    /// The state of each channel, by channel id.
    private let states = Mutex<[String: ChannelState]>([:])
    private let sleeper = Sleeper("alert-timer")

    package init(_ services: NodeServices) { self.services = services }

    /// This node's ledgers by channel id, which peers fetch.
    package var ledgers: [String: AlertLedger] { states.withLock { $0.mapValues(\.ledger) } }

    package func reportStatus(in status: inout NodeStatus) {
        status.problems += states.withLock { Array($0.values) }.filter(\.isFailing).map {
            Problem(
                .alertFailing, severity: .warning, subject: $0.name, summary: "alerts cannot be sent to \($0.name)",
                remoteReply: $0.ledger.lastError, effect: "this channel does not hear of problems",
                automaticAction: "keeps trying, also from other nodes",
                remedy: [.step("check the receiver, then", run: "baton alert test \($0.name.shellQuoted)")])
        }
    }

    /// Returns when its task is cancelled.
    package func run(status: @Sendable () async -> StatusAnswer) async {
        var sightings = ObservedProblems(at: Clock.instant())
        while await !sleeper.sleep(seconds: 2), !Task.isCancelled {
            let channels = await services.recordValues(AlertChannel.self)
            let (me, others) = (
                services.process.startupConfiguration.node.name, channels.isEmpty ? [] : await services.otherNodes()
            )
            let live = others.filter(\.status.isAlive)
            guard !channels.isEmpty, live.count(where: { $0.name < me }) < AlertDispatcher.watchingNodeCount else {
                states.withLock { $0 = [:] }
                sightings = ObservedProblems(at: Clock.instant())
                continue
            }
            let status = await status()
            var planned: [String: Duration] = [:]
            for node in others where node.gossipText("stopping") != nil { planned[node.name] = .minutes(5) }
            for name in status.drainedNodes where status.nodes.contains(where: { $0.name == name }) {
                planned[name] = .hours(4)
            }
            sightings.observe(status, planned: planned, at: Now(instant: Clock.instant(), wall: Clock.wall()))
            let answers = await services.gatherFromPeers(
                Endpoints.alertLedgers, from: Array(live.prefix(AlertDispatcher.watchingNodeCount)),
                timeout: PeerTimeout.listing)
            let peers = answers.responses
            states.withLock { $0 = $0.filter { id, _ in channels.contains { $0.endpoint.id == id } } }
            for channel in channels {
                let ledgers = peers.compactMap { peer in peer.answer[channel.endpoint.id].map { (peer.node, $0) } }
                await sendDueAlerts(channel, sightings, me: me, peers: ledgers)
            }
        }
    }

    private func sendDueAlerts(
        _ channel: AlertChannel, _ sightings: ObservedProblems, me: String, peers: [(String, AlertLedger)]
    )
        async
    {
        let (id, now) = (channel.endpoint.id, Clock.now())
        guard states.withLock({ $0[id] != nil }) else {
            // Send nothing in the first round, so that the peers first learn that this node is watching the channel.
            var state = ChannelState(name: channel.recordName)
            if peers.isEmpty {
                state.ledger.record(
                    await services.recordValues(OpenAlerts.self).first { $0.recordName == id }?.alerts(at: now.wall)
                        ?? [])
            }
            return states.withLock { $0[id] = state }
        }
        let notice: [Alert]? = states.withLock { states in
            guard var state = states[id] else { return nil }
            defer { states[id] = state }
            for (_, ledger) in peers { state.ledger.merge(ledger) }
            let failures = state.ledger.failures
            let isSender = peers.allSatisfy { (failures, me) < ($1.failures, $0) }
            state.isFailing = peers.reduce(failures) { min($0, $1.1.failures) } > 1
            var news =
                channel.format == .heartbeat
                ? [] : state.ledger.unsentAlerts(sightings, onlyDegraded: channel.onlyDegraded, at: now)
            let pause = news.isEmpty && failures == 0 ? AlertDispatcher.repeatInterval : .seconds(min(30, 2 * failures))
            guard isSender, !state.isSending, state.lastAttemptAt.map({ now.instant - $0 >= pause }) ?? true else {
                return nil
            }
            if channel.format == .alertmanager {
                news += state.ledger.unresolvedAlerts.filter { !news.map(\.key).contains($0.key) }
            }
            guard !news.isEmpty || channel.format == .heartbeat else {
                state.ledger.failures = 0
                return nil
            }
            (state.isSending, state.lastAttemptAt) = (true, now.instant)
            return news
        }
        // Send in a separate task, so that a receiver that hangs does not delay other channels.
        if let notice { Task(executorPreference: TaskPool.shared) { await self.send(notice, to: channel) } }
    }

    private func send(_ alerts: [Alert], to channel: AlertChannel) async {
        let (id, error) = (channel.endpoint.id, await channel.send(alerts, services))
        let changed: [Alert]? = states.withLock { states in
            guard var state = states[id] else { return nil }
            defer { states[id] = state }
            let before = state.ledger.unresolvedAlerts.map(\.key)
            if error == nil { state.ledger.record(alerts) }
            (state.isSending, state.ledger.lastError) = (false, error)
            state.ledger.failures = error == nil ? 0 : state.ledger.failures + 1
            let after = state.ledger.unresolvedAlerts
            return after.map(\.key) == before ? nil : after
        }
        guard let open = changed.map({ OpenAlerts(recordName: id, $0) }) else { return }
        // Ignore a failure: at worst, a restart of all nodes then repeats an alert or omits its resolution.
        _ = await services.records.write([open.keys.isEmpty ? open.removalWrite : open.recordWrite])
    }
}
