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
        var router = makeRouter()
        var turn = Turn(at: time(0))
        var outbound = Outbound(configuration.upstreams)
        if hasOther {
            let id = outbound.open(0, to: nil, from: nil, for: nil, &turn)
            outbound.markReady(id, Capabilities(), remote: "", ConnectionFacts(), turn.now)
        }
        let failure = ConnectionSetupFailure(stage: .greeting, reply: Reply(421, 4, 3, 2, "Shutting down"), text: "")
        let refused = LaneConnection(lane: 0, isDirect: false, at: start)
        let meaning = outbound.judgeFailure(failure, of: refused, &router, turn.now)
        #expect(meaning == (hasOther ? .inferredConnectionLimit : .outage(.unreachable)))
    }

    @Test("an idle connection times out, and one that is still opening does not")
    func idleTimeout() {
        var turn = Turn(at: time(0))
        var outbound = Outbound(configuration.upstreams)
        let id = outbound.open(0, to: nil, from: nil, for: nil, &turn)
        let whileOpening = outbound.nextIdleTimeout(0)?.at
        outbound.markReady(id, Capabilities(), remote: "", ConnectionFacts(), time(1))
        outbound.returnToPool(id)
        let whileIdle = outbound.nextIdleTimeout(0)?.at
        #expect(whileOpening == nil && whileIdle == time(1).instant + configuration.upstreams[0].idleTimeout)
    }

}
