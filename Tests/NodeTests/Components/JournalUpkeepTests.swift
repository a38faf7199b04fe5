import Cluster
import Primitives
import TestSupport
import Testing

@testable import Node

@Suite(.timeLimited)
struct JournalUpkeepTests: ComponentTests {
    @Test("a silent member is replaced only after healAfter", arguments: [(899, false), (900, true)])
    func healing(uptime: Int, isLost: Bool) {
        let me = disk("a")
        var configuration = configuration
        configuration.replicas = 3
        let others = [disk("b"), disk("c")]
        let placement = Placement(
            configuration, otherNodes: others, gossip: Gossip(me: me, incarnation: 1, at: start),
            records: ClusterRecords(me: me), members: Members(), stalledSince: [:], balancesZones: true,
            nodeStartedAt: start,
            at: time(uptime))
        #expect(
            placement.vacancy(of: [me] + others, successor: nil)?.replicaToReplace
                == (isLost ? others[0] : nil))
    }

    @Test("a pause follows a long compaction, unless space is short", arguments: [true, false])
    func pause(isDiskLow: Bool) {
        var compactor = Compactor()
        compactor.begin(journal, at: start)
        #expect(!compactor.mayBegin(at: time(1).instant))
        #expect(compactor.end(journal, isDiskLow: isDiskLow, at: time(1).instant) == true)
        #expect(compactor.mayBegin(at: time(1).instant) == isDiskLow)
        #expect(compactor.mayBegin(at: time(2).instant))
    }

    @Test("a checkpoint waits for a fixed offset, and retains what finished after it")
    func barrier() {
        var events = EventCollection()
        #expect(events.prepareCheckpoint(at: 100, room: 1)?.count == nil)
        events.recordFinished(messageID, size: 1, at: 150)
        _ = events.advance(to: 100)
        #expect(events.prepareCheckpoint(at: 200, room: 1)?.first?.id == messageID)
    }
}
