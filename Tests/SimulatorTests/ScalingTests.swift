import Simulator
import TestSupport
import Testing

@Suite("traffic between nodes", .timeLimited, .fullOnly)
struct ScalingTests {
    @Test("a message costs no more traffic in a larger cluster")
    func perMail() {
        let (small, large) = (ScalingMeasurement(nodes: 3), ScalingMeasurement(nodes: 9))
        #expect(small.violation == nil && large.violation == nil)
        #expect(small.trafficPerMail.messages >= 4, "two replicas receive and acknowledge it")
        #expect(large.trafficPerMail.messages <= small.trafficPerMail.messages * 1.1)
        #expect(large.trafficPerMail.bytes <= small.trafficPerMail.bytes * 1.1)
    }

    @Test("an idempotency key costs six more protocol messages at most, in any cluster", arguments: [9, 14])
    func perKey(nodes: Int) {
        let scaling = ScalingMeasurement(nodes: nodes)
        #expect(scaling.violation == nil)
        #expect(scaling.trafficPerKeyedMail.messages <= scaling.trafficPerMail.messages + 6.1)
    }
}
