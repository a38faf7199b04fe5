import Journal
import Primitives
import TestSupport
import Testing

@testable import Cluster

/// One `ClusterNode` by hand: what it answers, and when.
private struct Bench {
    static let ids = (0..<3).map { ReplicaID(node: "n\($0)", disk: DiskID(ULID(high: 0, low: UInt64($0 + 1)))) }
    static let journal = JournalID(ULID(high: 7, low: 7))

    var node: ClusterNode
    var milliseconds: Int64 = 0
    /// The last mark that the disk was asked for.
    var mark = DiskWriteSequence(0)

    init(
        _ index: Int = 0, promise: Promise? = nil, frames: Int = 0, epoch: UInt64 = 1, isWhole: Bool = true,
        replicas: [ReplicaID] = ids
    ) {
        let settings = ClusterSettings(me: Self.ids[index], incarnation: 1)
        node = ClusterNode(settings: settings, at: Instant(nanoseconds: 0))
        node.recover(acquainted: Self.ids)
        guard promise != nil || frames > 0 else { return }
        var copy = JournalCopyIndex()
        let bytes = Self.log(frames, epoch: epoch, replicas: replicas)
        copy.append(walkFrames(bytes, of: Self.journal, at: 0), in: bytes, at: 0)
        copy.isUndamaged = isWhole
        node.recover(Self.journal, copy: copy, promise: promise, at: Instant(nanoseconds: 0))
    }

    /// `open` and then so many frames less one.
    static func log(_ frames: Int, epoch: UInt64, replicas: [ReplicaID] = ids) -> [UInt8] {
        var bytes: [UInt8] = []
        for number in 0..<frames {
            let record: Record =
                number == 0
                ? .open(
                    JournalOpenRecord(cluster: "c", origin: ids[0], replicas: replicas, time: WallTime(milliseconds: 0))
                )
                : .abort(StreamID(UInt64(number)))
            #expect(throws: Never.self) {
                try Frame.append(record, epoch: epoch, journal: journal, offset: UInt64(bytes.count), to: &bytes)
            }
        }
        return bytes
    }

    /// What it sends because of this; the disk has done nothing yet.
    mutating func handle(_ event: ClusterEvent) -> [ClusterEffect] {
        let effects = node.handle(event, at: Instant(nanoseconds: milliseconds * 1_000_000))
        for case .request(.disk(let request)) in effects { mark = request.mark ?? mark }
        return effects
    }

    mutating func receive(_ message: Message, from index: Int, incarnation: UInt64 = 1) -> [Message] {
        handle(.received(message, from: Self.ids[index], incarnation: incarnation)).messages
    }

    /// The disk has done everything.
    mutating func sync() -> [Message] { handle(.stored(Self.journal, through: mark)).messages }

    mutating func claim(_ epoch: UInt64, from index: Int) -> [Message] {
        let item = ClaimRequest.Item(journal: Self.journal, epoch: epoch, lease: .seconds(2))
        let now = receive(.claim(ClaimRequest(sentAt: Instant(nanoseconds: 1), items: [item])), from: index)
        return now + sync()
    }
}

extension [ClusterEffect] {
    fileprivate var messages: [Message] {
        compactMap { effect in
            if case .request(.send(_, let message)) = effect { message } else { nil }
        }
    }
}

extension [Message] {
    fileprivate var isGranted: Bool {
        contains { message in
            guard case .claimAnswers(let answers) = message else { return false }
            return answers.items.contains { if case .granted = $0 { true } else { false } }
        }
    }
}

@Suite("a replica", .timeLimited)
struct ReplicaTests {
    private static let other = Promise(epoch: 3, owner: Bench.ids[1], lease: .seconds(2))

    @Test("grants what was promised to nobody, and only once the promise is on the disk")
    func persistsFirst() {
        var bench = Bench(2)
        let item = ClaimRequest.Item(journal: Bench.journal, epoch: 1, lease: .seconds(2))
        let request = ClaimRequest(sentAt: Instant(nanoseconds: 5), items: [item])
        let before = bench.receive(.claim(request), from: 0)
        #expect(before.isEmpty)
        let after = bench.sync()
        let offer = ClaimAnswers.CopyState(journal: Bench.journal, epoch: 1, lastEpoch: 0, end: 0, isUndamaged: true)
        #expect(after == [.claimAnswers(ClaimAnswers(sentAt: Instant(nanoseconds: 5), items: [.granted(offer)]))])
    }

    @Test("with damaged copies all members are not all: every other present node has to say what it holds")
    func witnesses() throws {
        var bench = Bench(
            0, promise: Promise(epoch: 3, owner: Bench.ids[0], lease: .seconds(2)), frames: 3, epoch: 3, isWhole: false)
        let added = ReplicaID(node: "n3", disk: DiskID(ULID(high: 0, low: 4)))
        bench.node.recover(acquainted: [added])
        for peer in Bench.ids.dropFirst() + [added] { _ = bench.handle(.peerConnected(peer, incarnation: 1)) }
        bench.milliseconds = 10
        let probes = bench.handle(.tick).messages
        let probe = try #require(
            probes.lazy.compactMap { if case .probe(let request) = $0 { request } else { nil } }.first)
        let epoch = try #require(probe.items.first?.epoch)
        let offer = ClaimAnswers.CopyState(
            journal: Bench.journal, epoch: epoch, lastEpoch: 1, end: 0, isUndamaged: false)
        func answer(_ item: ClaimAnswers.Item, to request: ClaimRequest) -> Message {
            .claimAnswers(ClaimAnswers(sentAt: request.sentAt, items: [item]))
        }
        _ = bench.receive(answer(.wouldGrant(offer), to: probe), from: 1)
        let claims = bench.sync()
        let claim = try #require(
            claims.lazy.compactMap { if case .claim(let request) = $0 { request } else { nil } }.first)
        var asked = bench.receive(answer(.granted(offer), to: claim), from: 1)
        asked += bench.receive(answer(.granted(offer), to: claim), from: 2)
        #expect(bench.node.journals[Bench.journal]?.owner == nil)
        let question = try #require(
            asked.lazy.compactMap { if case .probe(let request) = $0 { request } else { nil } }.first)
        _ = bench.handle(.received(answer(.wouldGrant(offer), to: question), from: added, incarnation: 1))
        _ = bench.sync()
        #expect(bench.node.journals[Bench.journal]?.owner != nil)
    }

    @Test("half of an even set goes on when the others' nodes have new disks, once all present nodes hold no more")
    func lostHalf() throws {
        var bench = Bench(
            0, promise: Promise(epoch: 3, owner: Bench.ids[0], lease: .seconds(2)), frames: 3, epoch: 3,
            replicas: Array(Bench.ids.prefix(2)))
        let renewed = ReplicaID(node: "n1", disk: DiskID(ULID(high: 0, low: 5)))
        _ = bench.handle(.peerConnected(renewed, incarnation: 2))
        bench.milliseconds = 10
        let early = bench.handle(.tick).messages
        #expect(!early.contains { if case .probe = $0 { true } else { false } }, "a node is missing")
        _ = bench.handle(.peerConnected(Bench.ids[2], incarnation: 1))
        bench.milliseconds = 20
        _ = bench.handle(.tick)
        let asked = bench.sync()
        let question = try #require(
            asked.lazy.compactMap { if case .probe(let request) = $0 { request } else { nil } }.first)
        let epoch = try #require(question.items.first?.epoch)
        let offer = ClaimAnswers.CopyState(
            journal: Bench.journal, epoch: epoch, lastEpoch: 0, end: 0, isUndamaged: true)
        let answer = Message.claimAnswers(ClaimAnswers(sentAt: question.sentAt, items: [.wouldGrant(offer)]))
        _ = bench.handle(.received(answer, from: renewed, incarnation: 2))
        _ = bench.sync()
        #expect(bench.node.journals[Bench.journal]?.owner == nil)
        _ = bench.handle(.received(answer, from: Bench.ids[2], incarnation: 1))
        _ = bench.sync()
        #expect(bench.node.journals[Bench.journal]?.owner?.replicas == [Bench.ids[0]])
    }

    @Test("each epoch is granted once, and no lower one ever")
    func onlyGrows() {
        var bench = Bench(2)
        let results = [5, 5, 4].map { bench.claim($0, from: 0).isGranted }
        #expect(results == [true, false, false])
    }

    @Test("a promise to another binds for the lease, after a restart for the whole lease again")
    func binds() {
        var bench = Bench(2, promise: Self.other, frames: 2, epoch: 3)
        bench.milliseconds = 1999
        let early = bench.claim(4, from: 0).isGranted
        bench.milliseconds = 2000
        let late = bench.claim(5, from: 0).isGranted
        #expect(!early && late)
    }

    @Test("the promised owner itself is granted at once, and whoever was promised by nobody but this node")
    func fastRestart() {
        var bench = Bench(2, promise: Self.other, frames: 2, epoch: 3)
        let same = bench.claim(4, from: 1).isGranted
        var own = Bench(2, promise: Promise(epoch: 3, owner: Bench.ids[2], lease: .seconds(2)), frames: 2, epoch: 3)
        let mine = own.claim(4, from: 0).isGranted
        #expect(same && mine)
    }

    @Test("a release counts from the promised owner of that very epoch only")
    func release() {
        for (sender, epoch, frees) in [(1, 3, true), (0, 3, false), (1, 2, false)] {
            var bench = Bench(2, promise: Self.other, frames: 2, epoch: 3)
            _ = bench.receive(.release([JournalEpoch(Bench.journal, UInt64(epoch))]), from: sender)
            let granted = bench.claim(4, from: 0).isGranted
            #expect(granted == frees)
        }
    }

    @Test("an owner's release outlasts a claim that is given up, but not the owner's death", arguments: [false, true])
    func releaseBeforeAbandonedClaim(ownerDies: Bool) {
        var bench = Bench(2, promise: Self.other, frames: 2, epoch: 3)
        for peer in Bench.ids.prefix(2) { _ = bench.handle(.peerConnected(peer, incarnation: 1)) }
        _ = bench.receive(.release([JournalEpoch(Bench.journal, 3)]), from: 1)
        for epoch: UInt64 in 4...5 {
            let isGranted = bench.claim(epoch, from: 0).isGranted
            #expect(isGranted)
            _ = bench.receive(.release([JournalEpoch(Bench.journal, epoch)]), from: 0)
        }
        if ownerDies {
            _ = bench.handle(.disconnected(Bench.ids[1], .reset))
            _ = bench.handle(.portProbed(Bench.ids[1], .refused))
        }
        #expect(bench.node.journals[Bench.journal]?.releases.owner(of: 3) == (ownerDies ? nil : Bench.ids[1]))
    }

    @Test("an end and a refused knock free what was promised when the knock began, and not what came after")
    func death() {
        var bench = Bench(2, promise: Self.other, frames: 2, epoch: 3)
        _ = bench.handle(.peerConnected(Bench.ids[1], incarnation: 1))
        let knocks = bench.handle(.disconnected(Bench.ids[1], .reset))
        #expect(knocks.contains { if case .request(.probePort(Bench.ids[1])) = $0 { true } else { false } })
        var later = bench
        _ = bench.handle(.portProbed(Bench.ids[1], .refused))
        let freed = bench.claim(4, from: 0).isGranted
        #expect(freed)

        // Promised anew to the same node while the knock was under way.
        let anew = later.claim(4, from: 1).isGranted
        _ = later.handle(.portProbed(Bench.ids[1], .refused))
        let stolen = later.claim(5, from: 0).isGranted
        #expect(anew && !stolen)
    }

    @Test("an append is acknowledged to the end of what it carried, once it is synced")
    func appends() {
        var bench = Bench(2)
        let log = Bench.log(3, epoch: 1)
        let append = Append(
            journal: Bench.journal, epoch: 1, lease: .seconds(2), previousOffset: 0, previousEpoch: 0,
            committedOffset: 0,
            ownerEnd: UInt64(log.count), bytes: log)
        let before = bench.receive(.append(append), from: 0)
        let after = bench.sync()
        #expect(before.isEmpty)
        #expect(after == [.durable(Durable(journal: Bench.journal, epoch: 1, end: UInt64(log.count)))])
        // Again: nothing to write, and the answer at once.
        var again = append
        again.bytes = Bench.log(1, epoch: 1)
        let repeated = bench.receive(.append(again), from: 0)
        #expect(repeated == [.durable(Durable(journal: Bench.journal, epoch: 1, end: UInt64(again.bytes.count)))])
        #expect(bench.node.journals[Bench.journal]?.copy.end == UInt64(log.count))
    }

    @Test("an append of a lower epoch is fenced; one that does not fit is told where to try; rubbish is nothing")
    func refusesAppends() {
        var bench = Bench(2, promise: Self.other, frames: 3, epoch: 3)
        let end = bench.node.journals[Bench.journal]?.copy.end ?? 0
        var append = Append(
            journal: Bench.journal, epoch: 2, lease: .seconds(2), previousOffset: end, previousEpoch: 2,
            committedOffset: 0,
            ownerEnd: 0, bytes: [])
        let fenced = bench.receive(.append(append), from: 0)
        #expect(fenced == [.fenced(Fenced(journal: Bench.journal, epoch: 2, promisedEpoch: 3))])
        append.epoch = 4
        _ = bench.receive(.append(append), from: 0)
        let mismatch = bench.sync()
        #expect(
            mismatch == [
                .mismatch(Mismatch(journal: Bench.journal, epoch: 4, end: end, retryOffset: 0, epochAtRetryOffset: 0))
            ])
        append.bytes = [1, 2, 3]
        let nothing = bench.receive(.append(append), from: 0)
        #expect(nothing.isEmpty)
    }

    @Test("alone, a node owns what it opens when its own promise is stored, and commits by its own sync")
    func alone() throws {
        var bench = Bench()
        let opening = bench.handle(.open(Bench.journal, [Bench.ids[0]]))
        #expect(opening.messages.isEmpty)
        let won = bench.handle(.stored(Bench.journal, through: bench.mark))
        #expect(
            won.contains {
                if case .ownershipWon(Bench.journal, epoch: 1, isEmpty: true, _) = $0 { true } else { false }
            })
        let open = try Frame.encode(
            .open(
                JournalOpenRecord(
                    cluster: "c", origin: Bench.ids[0], replicas: [Bench.ids[0]], time: WallTime(milliseconds: 0))),
            epoch: 1, journal: Bench.journal, offset: 0)
        _ = bench.handle(.append(Bench.journal, open, hasClusterFrames: true))
        let committed = bench.handle(.stored(Bench.journal, through: bench.mark))
        #expect(committed.contains { if case .committed(Bench.journal, epoch: 1, _) = $0 { true } else { false } })
        bench.milliseconds = 1_000_000
        _ = bench.handle(.tick)
        let owner = bench.node.journals[Bench.journal]?.owner
        #expect(owner?.holdsLease(for: .milliseconds(200), at: Instant(nanoseconds: 1_000_000_000_000)) == true)
    }

    @Test("a late outcome is kept and told once")
    func lateOutcome() {
        var bench = Bench(2, promise: Self.other, frames: 2, epoch: 3)
        let outcome = LateOutcome(
            journal: Bench.journal, epoch: 2, message: MessageID(ULID(high: 1, low: 1)), recipient: 0, outcome: [1])
        let first = bench.handle(.received(.lateOutcome(outcome), from: Bench.ids[1], incarnation: 1))
        let second = bench.handle(.received(.lateOutcome(outcome), from: Bench.ids[1], incarnation: 1))
        #expect(first.count == 1 && second.isEmpty)
    }
}
