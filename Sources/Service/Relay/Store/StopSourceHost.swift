internal import DataDirectory
internal import EventLoop
internal import Logging
internal import Node
internal import Platform
internal import Primitives
internal import SQLiteDatabase
internal import Store

/// Tells the node which sources of stops it cannot rely on, and gets them back (`store.md`, 'Lost opt-outs and rules').
/// Confined to the loop.
final class StopSourceHost {
    private static let reviewInterval = Duration.milliseconds(250)

    private unowned let host: NodeHost
    private let marks: [StopSource: CompletenessMark]
    private(set) var unreadable: [StopSource] = []
    private var isReviewing = false
    private var lastFailure: FileError?

    init(_ host: NodeHost) {
        self.host = host
        var marks = [StopSource.rules: DataDirectory.recordsMark(in: host.dataPath)]
        marks[.optOuts] = host.storeHost.store.completeness
        self.marks = marks
    }

    /// Puts the current state into effect. Call it whenever a mark may have changed, or a read has failed.
    func update() {
        guard !host.isStopped else { return }
        let found = StopSource.allCases.filter { state(of: $0) == .lost || readFailure(of: $0) != nil }
        if found != unreadable {
            unreadable = found
            host.feed(.stopSourcesUnreadable(found))
            if found.isEmpty {
                host.log("stops-readable")
            } else {
                host.log("stops-unreadable", .error, [.init("reason", summary)])
            }
        }
        guard !isReviewing, !incomplete.isEmpty else { return }
        isReviewing = true
        let host = host
        host.loop.spawnLocal {
            while await host.sleepWhileRunning(StopSourceHost.reviewInterval), !self.incomplete.isEmpty {
                for source in self.incomplete { await self.review(source) }
            }
            self.isReviewing = false
        }
    }

    func stateForPeers(of source: StopSource) -> CompletenessMark.State {
        let state = state(of: source) ?? .fresh
        return state == .complete && readFailure(of: source) != nil ? .lost : state
    }

    private func state(of source: StopSource) -> CompletenessMark.State? { marks[source]?.reading.state }

    private func readFailure(of source: StopSource) -> DatabaseError? {
        source == .optOuts ? host.storeHost.suppressions.readFailure : nil
    }

    private var incomplete: [StopSource] { StopSource.allCases.filter { [.fresh, .lost].contains(state(of: $0)) } }

    // MARK: Getting them back

    private func review(_ source: StopSource) async {
        guard let before = marks[source]?.reading, let state = before.state else { return }
        let isInMajority = host.peers == nil || host.withNode { $0.isInKnownMajority }
        let peers = await survey(source)
        let states = peers.compactMap(\.state)
        let next = state.next(afterFetching: states, isInMajority: isInMajority)
        // A peer that is silent may have the only copy of a change.
        guard next != state, states.count == peers.count, await fetch(from: peers) else { return }
        do { try await change(source, to: next, from: before) } catch {
            if error != lastFailure { host.log("store-failed", .error, [.init("reason", error.description)]) }
            lastFailure = error
        }
    }

    /// Continues with what this node and its peers have. A source stays unreadable if a peer has it, but has not sent it yet.
    func endWait() async throws(DatabaseError) {
        let (store, suppressions) = (host.storeHost.store, host.storeHost.suppressions)
        await suppressions.repeatFailedRead()
        if suppressions.readFailure != nil { await store.giveUpFile() }
        if state(of: .optOuts) == .lost { try await store.finishSalvage() }
        await suppressions.repeatFailedRead()
        for source in StopSource.allCases {
            guard let before = marks[source]?.reading, before.state == .lost else { continue }
            let peers = await survey(source)
            // The other nodes have salvaged other entries. They also arrive later, so a failure does not matter.
            for (copy, state) in peers where state == .lost && source == .optOuts { _ = await copy.fetch() }
            guard await fetch(from: peers) else { continue }
            do { try await change(source, to: .complete, from: before) } catch { throw .invalid(error.description) }
        }
        update()
    }

    private func survey(_ source: StopSource) async -> [(copy: PeerCopy, state: CompletenessMark.State?)] {
        var found: [(copy: PeerCopy, state: CompletenessMark.State?)] = []
        for peer in host.livePeers {
            let copy = PeerCopy(source: source, peer: peer, host: host)
            found.append((copy, await copy.state()))
        }
        return found
    }

    /// Returns whether this node has every complete copy. A fresh one may have a recent change that those lack.
    private func fetch(from peers: [(copy: PeerCopy, state: CompletenessMark.State?)]) async -> Bool {
        guard peers.contains(where: { $0.state == .complete }) else { return true }
        for (copy, state) in peers where state == .complete || state == .fresh {
            if await !copy.fetch(), state == .complete { return false }
        }
        return true
    }

    private func change(_ source: StopSource, to state: CompletenessMark.State, from before: CompletenessMark.Reading)
        async throws(FileError)
    {
        guard let mark = marks[source], !host.isStopped else { return }
        defer { update() }
        try await host.readerThread.run {
            Result { () throws(FileError) in try mark.change(to: state, from: before) }
        }.get()
    }

    // MARK: Status

    private var summary: String {
        unreadable.map { "this node \(readFailure(of: $0) == nil ? "has lost" : "cannot read") its \($0.name)" }
            .joined(separator: "; ")
    }

    var problem: Problem? {
        guard !unreadable.isEmpty else { return nil }
        let isFailing = readFailure(of: .optOuts) != nil
        let repair: Problem.Step =
            isFailing
            ? .step("repair the store's file", run: "baton explain database-failed")
            : .step("restore a backup", run: "baton restore FILE --merge")
        return Problem(
            .stopsUnreadable, severity: .degraded, summary: summary,
            effect: "its mail waits, except alerts, because it may be to people who must get none",
            automaticAction: "keeps the mail from expiring"
                + (isFailing
                    ? ", and keeps trying" : host.peers == nil ? "" : ", and fetches them from any node that has them"),
            remedy: [repair, .step("or, on that node, send the mail without them", run: StopSource.acceptLossCommand)])
    }
}
