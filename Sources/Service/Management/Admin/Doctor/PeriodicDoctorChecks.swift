internal import AdminTypes
internal import Configuration
internal import EventLoop
internal import Node
internal import NodeServices
internal import Platform
internal import Primitives
internal import Relay
internal import Routing
internal import Synchronization

/// Repeats those checks of `baton doctor` that no other problem covers, and reports their failures as `check-failed`.
final class PeriodicDoctorChecks: ProblemSource, Sendable {
    private struct State {
        var isRunning = false
        var machineFindings: [ExaminationAnswer.Line] = []
        /// They hold only while `cluster.peers` is what it was at the check.
        var peerFindings: (lines: [ExaminationAnswer.Line], peers: [HostPort]) = ([], [])
        /// `unanswered` counts the rounds in a row that the DNS has left undecided.
        var findingsByDomain: [String: (line: ExaminationAnswer.Line, at: Instant, unanswered: Int)] = [:]
        var findingsBySourceAddress: [String: (lines: [ExaminationAnswer.Line], at: Instant)] = [:]
        /// When the last finished round began.
        var lastRoundStart: Instant?
    }

    private static let domainsPerRound = 20
    private static let unansweredRoundsToReport = 3
    private static let maximumPause = Duration.seconds(30)

    private let services: NodeServices
    private let relay: RelayHandle
    private let state = Mutex(State())
    private let sleeper = Sleeper("doctor-timer")

    init(_ services: NodeServices, _ relay: RelayHandle) {
        self.services = services
        self.relay = relay
    }

    func reportStatus(in status: inout NodeStatus) {
        guard state.withLock({ $0.isRunning }), relay.currentConfiguration.delivery.checkInterval != nil else { return }
        let peers = relay.currentConfiguration.cluster.peers
        let machine = state.withLock {
            $0.machineFindings + ($0.peerFindings.peers == peers ? $0.peerFindings.lines : [])
        }
        let domains = state.withLock {
            $0.findingsByDomain.filter { $1.line.result == .fail || $1.unanswered >= Self.unansweredRoundsToReport }
        }
        let sources = state.withLock { $0.findingsBySourceAddress }.sorted { $0.key < $1.key }.compactMap {
            address, found in
            found.lines.last { $0.result == .fail }.map { problem($0, subject: address, remedy: "baton doctor") }
        }
        status.problems +=
            machine.filter { $0.result == .fail }.compactMap { machineProblem($0, status.upstreams) } + sources
            + domains.sorted { $0.key < $1.key }.prefix(Self.domainsPerRound).map {
                problem($1.line, subject: $0, remedy: "baton domain check \($0)")
            }
    }

    private func machineProblem(_ line: ExaminationAnswer.Line, _ upstreams: [UpstreamStatus]) -> Problem? {
        var problem = problem(line, subject: line.check, remedy: "baton doctor")
        guard line.check == "mx" else { return problem }
        let names = relay.currentConfiguration.upstreams.filter { $0.kind == .mx }.map(\.name)
        let direct = upstreams.filter { names.contains($0.name) }
        // A private name server may know the recipients' domains, and not the root that the check asks for.
        guard let first = direct.first, direct.allSatisfy({ $0.share ?? 0 == 0 }) else { return nil }
        if direct.count == upstreams.count, direct.allSatisfy({ $0.sent == 0 }) { problem.severity = .degraded }
        return problem.concerning(upstream: first.name)
    }

    private func problem(_ line: ExaminationAnswer.Line, subject: String, remedy command: String) -> Problem {
        let effect =
            switch line.check {
            case "domain" where line.result != .fail:
                "nothing shows whether receivers can authenticate this domain's mail"
            case "domain": "receivers may reject this domain's mail, or treat it as spam"
            case "source": "direct mail from this address may be refused, or treated as spam"
            case "sendmail": "mail from local programs, such as cron, is not sent"
            case "peer": "cluster.peers names a node that is not in the cluster"
            default: "mail that has no other upstream waits"
            }
        return Problem(
            .checkFailed, severity: .warning, subject: subject, summary: line.text, effect: effect,
            automaticAction: "keeps checking", remedy: [.step("for the details", run: command)])
    }

    /// Begins a round, and returns its findings on domains and source addresses. If the DNS is slow, they are those of
    /// an earlier round.
    func refreshDNSFindings() async -> [ExaminationAnswer.Line] {
        let began = Clock.instant()
        sleeper.wake()
        while state.withLock({ $0.isRunning && $0.lastRoundStart ?? began <= began }),
            Clock.instant() - began < .seconds(3)
        {
            do { try await Task.sleep(for: .milliseconds(20)) } catch { return [] }
        }
        let (domains, sources) = state.withLock { ($0.findingsByDomain, $0.findingsBySourceAddress) }
        return domains.sorted { $0.key < $1.key }.map(\.value.line)
            + sources.sorted { $0.key < $1.key }.flatMap(\.value.lines)
    }

    /// Returns when its task is cancelled.
    func run() async {
        state.withLock { $0.isRunning = true }
        while true {
            let interval = relay.currentConfiguration.delivery.checkInterval
            let isRequested = await sleeper.sleep(
                seconds: min(interval ?? Self.maximumPause, Self.maximumPause).inSeconds)
            if Task.isCancelled { return }
            if let age = isRequested ? .zero : interval { await examine(domainsOlderThan: age) }
        }
    }

    private func examine(domainsOlderThan age: Duration) async {
        let began = Clock.instant()
        // While a node of the cluster is down, its address can be among the silent ones.
        let isComplete = await services.otherNodes().allSatisfy(\.status.isAlive)
        let machine = await relay.spoolFindings() + relay.resolverFindings()
        let peers = relay.currentConfiguration.cluster.peers
        var strangers: [ExaminationAnswer.Line] = []
        if isComplete, await relay.isReady() { strangers = await relay.peerFindings(onlyStrangers: true) }
        let domains = await DomainExamination.all(of: relay)
        let names = Set(domains.map(\.domain))
        let ages = state.withLock { state in
            state.machineFindings = machine
            state.peerFindings = (strangers, peers)
            state.findingsByDomain = state.findingsByDomain.filter { names.contains($0.key) }
            return state.findingsByDomain.mapValues { began - $0.at }
        }
        let due = domains.map { (examination: $0, age: ages[$0.domain] ?? .days(365)) }.filter { $0.age >= age }
        for (examination, _) in due.sorted(by: { $0.age > $1.age }).prefix(Self.domainsPerRound) where !Task.isCancelled
        {
            let (line, isUnanswered) = await examination.worstFinding(of: relay)
            state.withLock {
                let earlier = $0.findingsByDomain[examination.domain]?.unanswered ?? 0
                $0.findingsByDomain[examination.domain] = (line, began, isUnanswered ? earlier + 1 : 0)
            }
        }
        await examine(sourcesOlderThan: age, at: began)
        state.withLock { $0.lastRoundStart = began }
    }

    private func examine(sourcesOlderThan age: Duration, at now: Instant) async {
        let sources = SourceAddressExamination.all(of: relay.currentConfiguration)
        let names = sources.map(\.address.description)
        state.withLock { $0.findingsBySourceAddress = $0.findingsBySourceAddress.filter { names.contains($0.key) } }
        for (name, source) in zip(names, sources) where !Task.isCancelled {
            if let last = state.withLock({ $0.findingsBySourceAddress[name]?.at }), now - last < age { continue }
            let lines = await source.runChecks(of: relay)
            state.withLock { $0.findingsBySourceAddress[name] = (lines, now) }
        }
    }
}
