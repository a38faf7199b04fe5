internal import Primitives
internal import Routing
internal import SMTP

/// A node's gates, and the mail that waits at them. Nodes share nothing: like TCP flows, each finds its part of a limit.
///
/// Evidence decides which mail a gate covers. A refusal counts from the mailbox outwards, up to the first gate that explains it by
/// being the slowest. Wording decides whether the gate holds due mail, or only retries deferred mail early.
struct Gates: Sendable {
    struct State: Sendable {
        var gate: Gate
        /// The recipient whose refusal closed the gate.
        let path: GatePath
        var lastReply: Reply
        var waiting = GateQueue()
        /// The mail that has the current turn, until its transaction begins.
        fileprivate var turn: Turn?
        fileprivate var wakeAt: Instant?
    }

    fileprivate struct Turn: Sendable {
        let message: MessageKey
        let recipient: UInt32
        let since: Instant
    }

    private struct Timer: Comparable, Sendable {
        let at: Instant
        let number: UInt64
        let scope: GateScope

        static func < (a: Timer, b: Timer) -> Bool { (a.at, a.number) < (b.at, b.number) }
    }

    private static let maximumGates = 10_000
    private static let maximumSuspicions = 20_000
    /// How long released mail may take to get into its lane, and the longest time between two looks at an unused turn.
    fileprivate static let turnCheckInterval = Duration.seconds(1)

    private(set) var all: [GateScope: State] = [:]
    private var suspicions: [GateScope: GateSuspicion] = [:]
    private var lastRefusalAt = Instant(nanoseconds: 0)
    /// Entries that differ from their gate's `wakeAt` are skipped.
    private var timers = MinimumHeap<Timer>()
    private var timerCount: UInt64 = 0

    var isEmpty: Bool { all.isEmpty }
    var hasRecentRefusals: Bool { !all.isEmpty || !suspicions.isEmpty }
    var nextDeadline: Instant? { isEmpty ? nil : timers.first?.at }

    // MARK: Passing

    /// Mail obeys one gate: the slowest of those that hold mail.
    private func rulingScope(on path: GatePath) -> GateScope? {
        path.scopes.filter { all[$0]?.gate.holdsMail == true }.max { gap(of: $0) < gap(of: $1) }
    }

    private func gap(of scope: GateScope) -> Duration { all[scope]?.gate.gap ?? .zero }

    /// The gate at which the message must wait; nil if it may go now.
    func obstacle(to message: MessageKey, on path: GatePath, at now: Instant) -> GateScope? {
        guard let scope = rulingScope(on: path), let state = all[scope] else { return nil }
        if let turn = state.turn { return turn.message == message ? nil : scope }
        return state.waiting.hasHeldMail || now < state.gate.nextTurn ? scope : nil
    }

    /// Gives the turn to a recipient that has no obstacle.
    mutating func takeTurn(for recipient: UInt32, of message: MessageKey, on path: GatePath, at now: Instant) {
        guard let scope = rulingScope(on: path), all[scope]?.turn == nil else { return }
        update(scope, at: now) { $0.turn = Turn(message: message, recipient: recipient, since: now) }
    }

    mutating func recordStart(of message: MessageKey, on paths: [GatePath], at now: Instant) {
        for scope in scopes(on: paths) {
            update(scope, at: now) { state in
                let hasTurn = state.turn?.message == message
                if hasTurn { state.turn = nil }
                if hasTurn || state.gate.holdsMail { state.gate.recordAttempt(at: now) }
            }
        }
    }

    mutating func hold(
        _ entry: GateQueue.Entry, of job: Job, at scope: GateScope, _ queue: borrowing MessageQueue, _ now: Instant
    ) {
        update(scope, at: now) { $0.waiting.hold(entry, of: job, queue) }
    }

    mutating func addDeferred(_ entry: GateQueue.Entry, at scope: GateScope, _ now: Instant) {
        update(scope, at: now) { $0.waiting.addDeferred(entry) }
    }

    // MARK: Results. A transaction counts once in each scope.

    mutating func recordDelivery(on paths: [GatePath], isFirstTry: Bool, at now: Instant) {
        if now - lastRefusalAt >= Gate.retention { suspicions = [:] }
        for scope in scopes(on: paths) {
            update(scope, at: now) { $0.gate.recordDelivery(isFirstTry: isFirstTry, at: now) }
            suspicions[scope]?.recordDelivery(at: now)
            if suspicions[scope]?.isRefuted == true { suspicions[scope] = nil }
        }
    }

    mutating func recordOtherReply(on paths: [GatePath], at now: Instant) {
        for scope in scopes(on: paths) { update(scope, at: now) { $0.gate.recordAnswer(at: now) } }
    }

    /// - Parameter entry: The refused mail, if it may be retried early.
    mutating func record(_ refusal: GateRefusal, of entry: GateQueue.Entry?, on paths: [GatePath], at now: Instant) {
        lastRefusalAt = now
        var counted: Set<GateScope> = []
        for path in paths {
            let scopes = path.scopes(in: refusal.levels)
            for (index, scope) in scopes.enumerated() {
                let isNew = counted.insert(scope).inserted
                guard gap(of: scope) > .zero else {
                    if isNew { suspect(scope, refusal, entry, at: now) }
                    suspicions[scope]?.recordOrigin(index == 0 ? nil : scopes[index - 1], in: scope)
                    closeIfConfirmed(scope, path, refusal, at: now)
                    continue
                }
                if isNew { slowDown(scope, refusal, entry, at: now) }
                if scopes[index...].allSatisfy({ gap(of: $0) <= gap(of: scope) }) { break }
            }
        }
    }

    private mutating func suspect(
        _ scope: GateScope, _ refusal: GateRefusal, _ entry: GateQueue.Entry?, at now: Instant
    ) {
        // An outage would otherwise leave one for every recipient.
        if suspicions.count >= Self.maximumSuspicions { suspicions = [:] }
        if suspicions[scope].map({ now - $0.refusedAt >= Gate.retention }) ?? true {
            suspicions[scope] = GateSuspicion(at: now)
        }
        suspicions[scope]?.recordRefusal(refusal.kind, of: entry, at: now)
    }

    private mutating func closeIfConfirmed(
        _ scope: GateScope, _ path: GatePath, _ refusal: GateRefusal, at now: Instant
    ) {
        guard suspicions[scope]?.isConfirmed(for: scope) == true, all.count < Self.maximumGates,
            let suspicion = suspicions.removeValue(forKey: scope)
        else { return }
        var gate = Gate(suspicion.wording, deliveredAt: suspicion.deliveredAt, at: now)
        gate.outlast(refusal, at: now)
        // A gate that has opened may still be releasing its mail.
        if all[scope] == nil { all[scope] = State(gate: gate, path: path, lastReply: refusal.reply.shortened) }
        update(scope, at: now) { state in
            state.gate = gate
            for entry in suspicion.deferred { state.waiting.addDeferred(entry) }
        }
    }

    private mutating func slowDown(
        _ scope: GateScope, _ refusal: GateRefusal, _ entry: GateQueue.Entry?, at now: Instant
    ) {
        update(scope, at: now) { state in
            state.gate.recordRefusal(refusal, at: now)
            if refusal.kind != .unexplained || !state.gate.holdsMail { state.lastReply = refusal.reply.shortened }
            if let entry { state.waiting.addDeferred(entry) }
        }
    }

    /// Each scope once, in a fixed order.
    private func scopes(on paths: [GatePath]) -> [GateScope] {
        if paths.count == 1 { return paths[0].scopes }
        var seen: Set<GateScope> = []
        return paths.flatMap(\.scopes).filter { seen.insert($0).inserted }
    }

    /// `baton upstreams reset`. A nil provider means all mail.
    mutating func open(at upstream: UpstreamID, for provider: ProviderID?, _ now: Instant) {
        suspicions = suspicions.filter { $0.key.upstream != upstream }
        for (scope, state) in all where scope.upstream == upstream {
            guard provider == nil || scope.level != .account && state.path.provider == provider else { continue }
            update(scope, at: now) { $0.gate.open() }
        }
    }

    /// A relay host may report an outage of its own as a fault of each domain. So when it recovers, their gates test it at once.
    mutating func probeDomains(at upstream: UpstreamID, _ now: Instant) {
        for (scope, state) in all where scope.upstream == upstream {
            guard state.gate.holdsMail, !state.gate.wording.namesRate else { continue }
            update(scope, at: now) { $0.gate.skipWait(at: now) }
        }
    }

    // MARK: Turns

    /// The next mail whose turn has come.
    mutating func popReleased(_ queue: borrowing MessageQueue, _ jobs: borrowing JobTable, at now: Instant)
        -> GateQueue.Entry?
    {
        while let timer = timers.first, timer.at <= now {
            _ = timers.popFirst()
            guard all[timer.scope]?.wakeAt == timer.at else { continue }
            var released: GateQueue.Entry?
            update(timer.scope, at: now) { state in
                state.wakeAt = nil
                released = state.release(queue, jobs, at: now)
            }
            if let released { return released }
            if all[timer.scope]?.gate.isOpen == true { all[timer.scope] = nil }
        }
        return nil
    }

    /// Changes a gate if it exists, and sets its timer.
    private mutating func update(_ scope: GateScope, at now: Instant, _ change: (inout State) -> Void) {
        guard let index = all.index(forKey: scope) else { return }
        change(&all.values[index])
        let due = all.values[index].nextWake(at: now)
        guard due < all.values[index].wakeAt ?? .distantFuture else { return }
        all.values[index].wakeAt = due
        timerCount += 1
        timers.insert(Timer(at: due, number: timerCount, scope: scope))
        // Each turn leaves a skipped entry for the gate's expiry.
        guard timers.count > 2 * all.count + 1000 else { return }
        var kept = MinimumHeap<Timer>()
        while let timer = timers.popFirst() {
            if all[timer.scope]?.wakeAt == timer.at { kept.insert(timer) }
        }
        timers = kept
    }
}

extension Gates.State {
    fileprivate func nextWake(at now: Instant) -> Instant {
        if gate.isOpen || !gate.holdsMail && waiting.hasHeldMail { return now }
        if let turn { return now + min(max(gate.gap, .milliseconds(20), now - turn.since), Gates.turnCheckInterval) }
        let hasMail = waiting.hasHeldMail || waiting.hasDeferredMail && gate.retriesEarly(at: now)
        return hasMail ? gate.nextTurn : gate.expiry
    }

    fileprivate mutating func release(_ queue: borrowing MessageQueue, _ jobs: borrowing JobTable, at now: Instant)
        -> GateQueue.Entry?
    {
        if now >= gate.expiry { gate.open() }
        if !gate.holdsMail, let entry = waiting.popHeld(queue) { return entry }
        let retriesEarly = gate.retriesEarly(at: now)
        if gate.isOpen { return retriesEarly ? waiting.popDeferred(queue) : nil }
        // Turns must not pile up in a slow lane, and then leave together.
        if let turn, isAboutToStart(turn, queue, jobs, at: now) { return nil }
        turn = nil
        guard now >= gate.nextTurn,
            let entry = waiting.popHeld(queue) ?? (retriesEarly ? waiting.popDeferred(queue) : nil)
        else { return nil }
        turn = Gates.Turn(message: entry.message, recipient: entry.recipients[0], since: now)
        return entry
    }

    private func isAboutToStart(
        _ turn: Gates.Turn, _ queue: borrowing MessageQueue, _ jobs: borrowing JobTable, at now: Instant
    ) -> Bool {
        guard queue.contains(turn.message) else { return false }
        switch queue[turn.message].recipients.state(Int(turn.recipient)) {
        case .busy(let job): return jobs.contains(job) && jobs.job(job).phase.lane == path.upstream
        case .waiting(let due): return due <= now && now - turn.since < Gates.turnCheckInterval
        case .stalled, .held, .finished: return false
        }
    }
}
