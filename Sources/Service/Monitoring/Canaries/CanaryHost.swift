internal import Configuration
internal import Logging
package import Mailboxes
package import Node
package import NodeServices
internal import Platform
internal import Primitives
package import Relay
internal import Routing
internal import SMTP
internal import Synchronization

/// Runs the canaries on one node (`ops/docs/reference/canaries.md`).
///
/// One node of the cluster starts the rounds and reads the seed mailboxes. Every node records the reports that reach it, and
/// applies the results to its own router.
package final class CanaryHost: ProblemSource, Sendable {
    static let tickSeconds = 1.0

    package let commands: CanaryCommands
    private let services: NodeServices
    private let relay: RelayHandle
    private let reader: MailboxReader
    private let store: CanaryStore
    private let appliedVerdicts = Mutex<[PlacementVerdict]>([])

    package init(_ services: NodeServices, _ relay: RelayHandle, _ reader: MailboxReader) {
        (self.services, self.relay, self.reader) = (services, relay, reader)
        store = CanaryStore(services, relay)
        commands = CanaryCommands(relay: relay, store: store)
    }

    /// Returns when its task is cancelled.
    package func run() async {
        let sleeper = Sleeper("canary-timer")
        var duty = NodeDuty("canaries")
        var (rounds, seeds) = (CanaryRounds(relay, store), SeedWatcher(store, reader))
        var loggedQuota: String?
        repeat {
            let (configuration, ledger) = (relay.currentConfiguration, await store.ledger())
            await applyResults(configuration, ledger)
            await store.save(ledger.findings(in: relay.feedback.canaryReports))

            let quota = configuration.canaryQuotaDescription
            if let quota, quota != loggedQuota { relay.log.log("canaries-on", .info, [.init("effect", quota)]) }
            loggedQuota = quota

            let (isHeld, isNew) = await duty.review(isConfigured: quota != nil, services, relay)
            guard isHeld else { continue }
            if isNew { (rounds, seeds) = (CanaryRounds(relay, store), SeedWatcher(store, reader)) }
            for seed in configuration.canary.seeds { seeds.poll(seed, ledger) }
            await rounds.startIfDue(configuration, ledger)
        } while await !sleeper.sleep(seconds: Self.tickSeconds) && !Task.isCancelled
    }

    /// Returns the verdicts that move mail.
    @discardableResult
    private func applyResults(_ configuration: Configuration, _ ledger: CanaryLedger) async -> [PlacementVerdict] {
        let settings = configuration.canary
        let verdicts = PlacementPolicy(
            ledger: ledger, settings: settings, upstreams: configuration.canaryUpstreams.map(\.name)
        ).verdicts
        guard !verdicts.isEmpty || appliedVerdicts.withLock({ !$0.isEmpty }) else { return [] }
        let (before, applied) = await relay.read { [self] node, now in
            let applied = node.apply(verdicts, from: settings.from, at: now)
            return (appliedVerdicts.withLock { exchange(&$0, with: applied) }, applied)
        }
        for verdict in applied where !before.contains(verdict) { log(verdict, keptShare: verdict.share) }
        for old in before where !applied.contains(where: { $0.upstream == old.upstream && $0.seed == old.seed }) {
            log(old, keptShare: 1)
        }
        return applied
    }

    private func log(_ verdict: PlacementVerdict, keptShare: Double) {
        relay.log.log(
            "canary-share", keptShare < 1 ? .warning : .info,
            [
                .init("upstream", verdict.upstream), .init("provider", verdict.provider ?? verdict.seed.domainKey),
                .init("percent", "\(Int(keptShare * 100))"),
            ])
    }

    /// Adds the latest results to the upstreams, and reports the failures among them.
    package func reportStatus(in status: inout NodeStatus) async {
        var unreadable: [Address: Problem] = [:]
        let settings = relay.currentConfiguration.canary
        for seed in settings.seeds {
            if let watch = seed.mailboxWatch { unreadable[seed.address] = await reader.problem(of: watch) }
        }
        for (index, reports) in await reports(for: status) {
            status.upstreams[index].add(reports.compactMap(\.status), perDay: settings.messagesPerDay)
            guard status.upstreams[index].state != .disabled else { continue }
            var subjects: Set<String?> = []
            let movingFirst = reports.sorted { $0.verdict?.share ?? -1 > $1.verdict?.share ?? -1 }
            let unknown = reports.filter { unreadable[$0.seed.address] == nil }.compactMap(\.ignoranceProblem)
            status.problems += (movingFirst.compactMap(\.failureProblem) + unknown).filter {
                subjects.insert($0.subject).inserted
            }
        }
        status.problems += settings.seeds.compactMap { unreadable[$0.address] }
    }

    /// The reports on each upstream that gets canaries, with its index in `status`.
    private func reports(for status: NodeStatus) async -> [(index: Int, reports: [SeedReport])] {
        let configuration = relay.currentConfiguration
        let settings = configuration.canary
        guard !settings.seeds.isEmpty else { return [] }
        let ledger = await store.ledger()
        // Applying them here keeps the status from announcing what the router does only at the next tick.
        let verdicts = await applyResults(configuration, ledger)
        return configuration.canaryUpstreams.compactMap { upstream in
            guard let index = status.upstreams.firstIndex(where: { $0.name == upstream.name }) else { return nil }
            let reports = settings.seeds.map { seed in
                SeedReport(
                    upstream: upstream, isFallback: status.upstreams[index].wantedShare == 0, seed: seed,
                    settings: settings,
                    ledger: ledger, verdict: verdicts.first { $0.upstream == upstream.name && $0.seed == seed.address })
            }
            return (index, reports)
        }
    }
}

extension UpstreamStatus {
    fileprivate mutating func add(_ results: [CanaryStatus], perDay: Int) {
        (canaries, canariesPerDay) = (results, state == .disabled ? 0 : perDay)
        if results.contains(where: \.passed) { untested.removeAll { $0 == "connection" || $0 == "delivery" } }
        if results.contains(where: { $0.result == CanaryOutcome.delivered.rawValue }) {
            untested.removeAll { $0 == "feedback" }
        }
    }
}
