import Simulator
import Testing

@Suite("traffic between nodes")
struct ScalingTests {
    @Test("a message costs no more traffic in a larger cluster")
    func perMail() {
        let (small, large) = (Scaling(nodes: 3), Scaling(nodes: 9))
        #expect(small.violation == nil && large.violation == nil)
        #expect(small.mail.messages >= 4, "two replicas receive and acknowledge it")
        #expect(large.mail.messages <= small.mail.messages * 1.1)
        #expect(large.mail.bytes <= small.mail.bytes * 1.1)
    }
}
