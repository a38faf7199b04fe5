internal import Coordination
internal import EventLoop
internal import Logging
internal import Node
internal import Platform
internal import Primitives
internal import Store
internal import Submission

/// Runs a `ReadLease` for the cluster records and one for the store (`store.md`, 'Read leases'). Confined to the loop.
final class ReadLeaseHost {
    /// Each has its own lease, so that a failed or large store does not hold up a key's removal. The value is the first byte of
    /// its messages, which share their kind with those of the stores.
    enum Subject: UInt8, CaseIterable {
        case records = 128, store
    }

    private struct Waiter {
        let subject: Subject
        let change: UInt64
        let deadline: Instant
        let continuation: CheckedContinuation<Bool, Never>
    }

    /// Nodes of 0.5.0 use read leases only while all their peers gossip this key.
    private static let gossipKey = "read-lease"
    private static let renewalInterval = Duration.milliseconds(750)
    /// While the node is not current, or a change waits.
    private static let busyInterval = Duration.milliseconds(100)

    private unowned let host: NodeHost
    private var leases: [Subject: ReadLease] = [:]
    private var waiters: [Waiter] = []
    private lazy var waitingClientReads = WaitingClientReads(host)
    private var members: Set<String> = []
    private var lastCurrentAt = Clock.instant()

    init(_ host: NodeHost) { self.host = host }

    /// Whether this node has every confirmed change.
    func isCurrent(_ subject: Subject) -> Bool { leases[subject]?.isCurrent(at: Clock.instant()) ?? true }

    var isCurrent: Bool { Subject.allCases.allSatisfy(isCurrent) }

    /// How long this node may have lacked a confirmed change.
    var timeBehind: Duration { isCurrent ? .zero : Clock.instant() - lastCurrentAt }

    /// Call it before the node starts. A node without a cluster needs no lease.
    func start() {
        let host = host
        guard host.peers != nil else { return }
        for subject in Subject.allCases { leases[subject] = makeLease() }
        publish()
        host.loop.spawnLocal {
            host.feed(.publishGossip(Self.gossipKey, Array("1".utf8)))
            repeat {
                self.tick()
            } while await host.sleepWhileRunning(
                self.isBusy ? Self.busyInterval : Self.renewalInterval)
            self.abandonWaiters { _ in true }
        }
    }

    /// Asks for grants.
    func tick() {
        for subject in Subject.allCases { step(subject) { $0.tick(at: $1) } }
        waitingClientReads.readIfNeeded { self.publish() }
    }

    func receive(_ bytes: [UInt8], about subject: Subject, from name: String) {
        do throws(MalformedBytes) {
            let message = try ReadLeaseMessage(bytes)
            step(subject) { $0.receive(message, from: name, at: $1) }
        } catch {
            host.log("store-failed", .error, [.init("reason", "invalid lease message from \(name): \(error.reason)")])
        }
    }

    func storeWasLost() {
        guard leases[.store] != nil else { return }
        leases[.store] = makeLease()
        abandonWaiters { $0.subject == .store }
        step(.store) { $0.tick(at: $1) }
    }

    /// Waits until every node that accepts requests uses a change that a majority has stored. Returns false after `timeout`.
    func confirmChange(of subject: Subject, within timeout: Duration) async -> Bool {
        await putIntoEffect(subject)
        guard leases[subject] != nil else { return true }
        var change: UInt64 = 0
        step(subject) { lease, now in
            let begun = lease.beginChange(at: now)
            change = begun.change
            return begun.actions
        }
        return await withCheckedContinuation { continuation in
            guard change > 0, !host.isStopped else { return continuation.resume(returning: false) }
            waiters.append(
                Waiter(
                    subject: subject, change: change, deadline: Clock.instant() + timeout, continuation: continuation))
            resumeWaiters()
        }
    }

    // MARK: Steps

    private var isBusy: Bool { !waiters.isEmpty || host.sendingKeys.isCatchingUp || !isCurrent }

    private func makeLease() -> ReadLease {
        ReadLease(me: host.withNode { $0.replica.node }, session: randomBits() | 1, at: Clock.instant())
    }

    private func step(_ subject: Subject, _ event: (inout ReadLease, Instant) -> [ReadLease.Action]) {
        guard !host.isStopped, leases[subject] != nil else { return }
        let surroundings = observe(subject)
        guard var lease = leases.removeValue(forKey: subject) else { return }
        lease.surroundings = surroundings
        let actions = event(&lease, Clock.instant())
        leases[subject] = lease
        let host = host
        for action in actions {
            switch action {
            case .send(let message, let name): host.send([subject.rawValue] + message.encoded, toStoreOf: name)
            case .fetch(let name, let id):
                host.loop.spawnLocal {
                    let succeeded = await self.fetch(subject, from: name)
                    guard !host.isStopped else { return }
                    self.step(subject) { $0.endFetch(from: name, id: id, succeeded: succeeded, at: $1) }
                }
            }
        }
        publish()
        resumeWaiters()
    }

    private func observe(_ subject: Subject) -> ReadLease.Surroundings {
        let (now, names) = (Clock.now(), host.peerNames)
        if exchange(&members, with: names) != names {
            let store = host.storeHost.store
            // The store ignores the barriers of a node that it has not been told of.
            host.loop.spawnLocal { await store.tick(peers: names) }
        }
        let live = host.withNode { $0.confirmedLivePeers(at: now) }.filter { names.contains($0.node) }
        let (canAccept, isInMajority) = host.withNode { ($0.canStoreNewMail(at: now), $0.isInKnownMajority) }
        var surroundings = ReadLease.Surroundings()
        (surroundings.members, surroundings.live) = (names, Set(live.map(\.node)))
        surroundings.forgotten = host.withNode { $0.forgottenNodeNames }
        surroundings.isInMajority = isInMajority || canAccept
        surroundings.hasFailed = subject == .store && host.storeHost.hasFailed
        surroundings.isServing = canAccept && isCurrent
        return surroundings
    }

    /// Applies everything that the peer has now.
    private func fetch(_ subject: Subject, from name: String) async -> Bool {
        let host = host
        guard let peer = host.livePeers.first(where: { $0.node == name && host.peers?.isConnected(to: $0) == true })
        else { return false }
        let incarnation = host.peers?.incarnation(of: peer)
        let isFetched =
            switch subject {
            case .records: await RecordsBarrier(host).wait(for: peer, until: .stored)
            case .store: await host.storeHost.catchUp(with: name)
            }
        guard isFetched, host.peers?.incarnation(of: peer) == incarnation else { return false }
        await putIntoEffect(subject)
        return true
    }

    func putIntoEffect(_ subject: Subject) async {
        switch subject {
        case .records:
            host.eventHost.syncWebhookSenders()
            await host.credentials?.refresh()
        case .store:
            // The store has posted the new keys for the Bloom filter, so this runs after them.
            await withCheckedContinuation { continuation in host.loop.post { _ in continuation.resume() } }
            await host.storeHost.trackingKeys.awaitLoad()
        }
    }

    /// Tells everything that accepts requests how long it may.
    private func publish() {
        let now = Clock.instant()
        if isCurrent { lastCurrentAt = now }
        let until = leases.values.map(\.acceptsUntil).min() ?? .distantFuture
        host.storeHost.setBehind(!isCurrent(.store))
        if let end = leases[.records]?.acceptsUntil { host.withNode { $0.trustRules(until: end) } }
        host.sendingKeys.validUntil = until
        let admitsUntil = max(until, waitingClientReads.readAt)
        host.withNode { $0.limitAdmission(until: admitsUntil) }
    }

    private func resumeWaiters() {
        let now = Clock.instant()
        waiters.removeAll { waiter in
            let isConfirmed = leases[waiter.subject]?.isConfirmed(waiter.change, at: now) == true
            guard isConfirmed || now >= waiter.deadline else { return false }
            waiter.continuation.resume(returning: isConfirmed)
            return true
        }
    }

    private func abandonWaiters(where isMeant: (Waiter) -> Bool) {
        for waiter in waiters where isMeant(waiter) { waiter.continuation.resume(returning: false) }
        waiters.removeAll(where: isMeant)
    }
}
