internal import Cluster
internal import DataDirectory
internal import EventLoop
internal import Logging
internal import Node
internal import Primitives
internal import SQLiteDatabase
internal import Store

/// Connects one store to the node's peers, log and status. Confined to the loop.
final class StoreLink {
    let store: Store
    private unowned let host: NodeHost
    /// The peers whose logs this process has read to the end at least once.
    private var fullyFetchedPeers: Set<String> = []

    /// - Parameter failureEvent: The event under which failures are logged.
    init(
        _ channel: StoreChannel, _ host: NodeHost, failureEvent: StaticString = "store-failed",
        changed: @escaping @Sendable ([StoreEntry]) -> Void = { _ in }
    ) {
        self.host = host
        let (loop, log) = (host.loop, host.log)
        var environment = Store.Environment(
            now: { Clock.now() },
            send: { [weak host] bytes, name in
                loop.post { [weak host] _ in host?.send([channel.rawValue] + bytes, toStoreOf: name) }
            },
            onChange: changed, onFailure: { log.log(failureEvent, .error, [.init("reason", $0)]) })
        if channel == .store {
            environment.onDataLoss = { [weak host] in
                loop.post { [weak host] _ in
                    host?.stopSources.update()
                    host?.readLeases.storeWasLost()
                }
            }
            environment.confirm = { [weak host] timeout in
                await loop.perform { [host] in
                    await host?.readLeases.confirmChange(of: .store, within: timeout) ?? false
                }
            }
        }
        store = channel.makeStore(in: host.dataPath, peers: host.peerNames, environment)
    }

    func tick() async {
        await store.tick(peers: host.peerNames)
        fullyFetchedPeers.formUnion(store.status.caughtUpPeers)
    }

    /// Whether this process has read the log of each live peer to its end at least once.
    var hasFetchedAllPeerLogs: Bool { fullyFetchedPeers.isSuperset(of: host.livePeers.map(\.node)) }

    /// Adds the store's state to `status`. A busy store counts as current if it has caught up once and has no backlog.
    ///
    /// - Parameter effect: What a failure of the store means for the operator.
    func reportStatus(in status: inout NodeStatus, otherFailure: DatabaseError? = nil, effect: String) {
        let stored = store.status
        if !hasFetchedAllPeerLogs || host.livePeers.contains(where: { stored.backlogByPeer[$0.node] != nil }) {
            status.isStoreCurrent = false
        }
        status.problems += stored.damagedFiles.map(Problem.storeDamaged)
        guard let failure = stored.readFailure ?? stored.writeFailure ?? otherFailure else { return }
        status.problems.append(.storeFailed(failure, effect: effect))
    }
}

extension Problem {
    static func storeFailed(_ failure: DatabaseError, effect: String) -> Problem {
        Problem(
            .databaseFailed, severity: .warning, summary: failure.description, effect: effect,
            automaticAction: "accepts and delivers mail as usual, and keeps trying",
            remedy: [.step("check the file's permissions and the free space", run: "df -h")])
    }

    static func storeDamaged(_ path: String) -> Problem {
        Problem(
            .storeDamaged, severity: .warning, summary: "the store's file was damaged, and was moved to \(path)",
            effect: "entries in the damaged part are lost unless another node has them",
            automaticAction: "fills a new file from the readable entries and from the other nodes",
            remedy: [.step("check the disk", run: "dmesg"), "once its name ends in .damaged, delete the file"])
    }
}

extension NodeHost {
    func store(_ channel: StoreChannel) -> Store {
        switch channel {
        case .store: storeHost.store
        case .events: eventHost.eventLog.store
        case .audit: expiringStores.audit
        case .requests: expiringStores.requests
        }
    }

    /// - Parameter bytes: They begin with a `StoreChannel` or a `ReadLeaseHost.Subject`.
    func send(_ bytes: [UInt8], toStoreOf name: String) {
        guard let peer = knownPeers.last(where: { $0.replica.node == name }) else { return }
        peers?.send(.store(bytes), to: peer.replica)
    }

    func receive(forStore bytes: [UInt8], from name: String) {
        if let subject = bytes.first.flatMap(ReadLeaseHost.Subject.init) {
            return readLeases.receive(Array(bytes.dropFirst()), about: subject, from: name)
        }
        guard let channel = bytes.first.flatMap(StoreChannel.init) else { return }
        store(channel).receive(Array(bytes.dropFirst()), from: name)
    }
}
