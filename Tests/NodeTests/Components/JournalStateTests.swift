import Cluster
import Journal
import Primitives
import Routing
import SMTP
import Testing

@testable import Node

@Suite(.timeLimited)
struct JournalStateTests: ComponentTests {
    @Test("frames that commit together release no action before the last")
    func commits() {
        var journals = JournalTable()
        journals.add(journal)
        journals[journal]?.own(epoch: 1, end: 0, after: .gone, at: start)
        let first = journals.append(.answered(upTo: 1), to: journal, then: .nothing)
        let last = journals.append(.answered(upTo: 2), to: journal, then: .nothing)
        journals.commitTogether(from: first, in: journal)
        for (offset, expected) in [(first, 0), (last, 2)] {
            journals.recordCommit(journal, upTo: offset)
            var actions = 0
            while journals.popCommitted(of: journal) != nil { actions += 1 }
            #expect(actions == expected)
        }
    }

    @Test("only an uncommitted accept becomes overdue", arguments: [true, false])
    func overdue(isCommitted: Bool) {
        var queue = MessageQueue()
        var arrivals = PendingAccepts()
        let key = addMessage(to: &queue)
        arrivals.awaitCommit(of: key, until: time(30).instant)
        if isCommitted { queue[key].markCommitted() }
        arrivals.dropCommitted(queue)
        #expect(arrivals.popOverdue(at: time(29).instant) == nil)
        #expect(arrivals.popOverdue(at: time(30).instant) == (isCommitted ? nil : key))
    }

    @Test("a damaged journal stays until the copies of its messages are committed")
    func salvage() {
        let target = JournalID(ULID(high: 2, low: 1))
        var queue = MessageQueue()
        var journals = JournalTable()
        var damage = DiskDamage()
        var turn = Turn(at: time(0))
        journals.add(journal)
        journals.add(target)
        let key = addMessage(to: &queue)
        journals.add(key, size: 100, to: journal, of: queue)
        damage.add(journal)
        journals[journal]?.recordSalvagedMessage(to: .init(journal: target, end: 200))
        for (offset, stays) in [(UInt64(199), true), (200, false)] {
            journals.recordCommit(target, upTo: offset)
            damage.setAsideIfSalvaged(journal, &journals, makeCluster(), &turn)
            #expect(journals.contains(journal) == stays)
        }
    }

    @Test("start-up returns the journals oldest first, with their marks of damage")
    func recovery() {
        var recovery = Recovery()
        var turn = Turn(at: time(0))
        recovery.add(JournalID(ULID(high: 2, low: 1)), promise: nil, isWhole: true)
        recovery.add(journal, promise: nil, isWhole: false)
        let areWhole = recovery.finish(&turn).map(\.value.copy.isUndamaged)
        #expect(areWhole == [false, true] && recovery.isOver)
    }

    @Test("idle healing pauses only with many journals", arguments: [true, false])
    func healing(hasManyJournals: Bool) {
        let cluster = makeCluster()
        let placement = Placement(
            configuration, otherNodes: [], gossip: cluster.gossip, records: ClusterRecords(me: disk("a")),
            members: Members(), stalledSince: [:], balancesZones: true, nodeStartedAt: start, at: time(0))
        var healer = Healer()
        let pass = healer.beginPass(placement, JournalTable(), cluster)
        healer.end(pass, hasManyJournals: hasManyJournals, at: start)
        #expect(healer.isDue(at: start) != hasManyJournals)
        #expect(healer.isDue(at: time(1).instant))
    }

    @Test("a drain hands over a limited number of messages between ticks")
    func drainBudget() {
        var draining = Draining()
        draining.countReleased(QueueReview.slotsPerTurn - 1)
        #expect(!draining.hasSpentHandoverBudget)
        draining.countReleased(1)
        #expect(draining.hasSpentHandoverBudget)
        draining.tick()
        #expect(!draining.hasSpentHandoverBudget)
    }
}
