import Cluster
import Journal
import Primitives
import Routing
import SMTP
import Testing

@testable import Node

@Suite(.timeLimited)
struct OutboundTests: ComponentTests {
    @Test("a refused connection is an outage only if no other works", arguments: [true, false])
    func refusal(hasOther: Bool) {
        var queue = MessageQueue()
        var router = makeRouter()
        var turn = Turn(at: time(0))
        var outbound = Outbound(configuration.upstreams)
        if hasOther {
            let id = outbound.open(0, queue, &router, &turn)
            outbound.markReady(id, Capabilities(), remote: "", ConnectionFacts(), turn.now)
        }
        let failure = ConnectionSetupFailure(stage: .greeting, reply: Reply(421, 4, 3, 2, "Shutting down"), text: "")
        let refused = LaneConnection(lane: 0, isDirect: false, at: start)
        let meaning = outbound.judgeFailure(failure, of: refused, &queue, &router, turn.now)
        #expect(meaning == (hasOther ? .inferredConnectionLimit : .outage(isAccess: false, isConcurrency: false)))
    }

    @Test("an idle connection is closed at the deadline, and not before")
    func idleTimeout() throws {
        var queue = MessageQueue()
        var router = makeRouter()
        var turn = Turn(at: time(0))
        var outbound = Outbound(configuration.upstreams)
        let id = outbound.open(0, queue, &router, &turn)
        outbound.markReady(id, Capabilities(), remote: "", ConnectionFacts(), turn.now)
        outbound.returnToPool(id)
        let next = outbound.nextDeadline(router, turn.now)
        let deadline = try #require(next)
        for (instant, expected) in [(deadline + .milliseconds(-1), 1), (deadline, 0)] {
            turn.advance(to: Now(instant: instant, wall: time(0).wall))
            outbound.closeIdle(0, &queue, &router, &turn)
            let open = outbound.lanes[0].pool.openCount
            #expect(open == expected)
        }
    }

    @Test("a job that is withdrawn leaves no try and no count behind")
    func withdrawal() throws {
        var queue = MessageQueue()
        var router = makeRouter()
        var outbound = Outbound(configuration.upstreams)
        var waits = WaitingMail(stalled: StalledMessages(upstreams: 1), lifetimes: Lifetimes(configuration))
        let key = addMessage(to: &queue)
        let jobs = waits.createJobs(of: [0, 1], key, begun: time(0).wall, &queue, &router, MailRules(), time(0))
        let job = try #require(jobs.first)
        outbound.enqueue(job, 0, &queue, &router, time(0))
        let before = [outbound.lanes[0].readyCount, Int(queue[key].jobCount), Int(queue[key].recipients[1].tries)]
        let isWithdrawn = outbound.withdrawAndUndoTry(job, of: key, &queue, &router, &waits, time(1))
        let after = [outbound.lanes[0].readyCount, Int(queue[key].jobCount), Int(queue[key].recipients[1].tries)]
        #expect(isWithdrawn && before == [1, 1, 1] && after == [0, 0, 0])
    }
}
