import EventLoop
import TestSupport
import Testing

@Suite("packet loss from retransmission counters", .timeLimited)
struct PacketLossEstimatorTests {
    @Test("a few retransmissions are ignored, and old ones are forgotten")
    func window() {
        var loss = PacketLossEstimator()
        loss.add(sent: 20, retransmitted: 9)
        #expect(loss.lossRatio == 0)
        loss.add(sent: 100, retransmitted: 20)
        #expect(loss.lossRatio == 0.2)
        for sample in 1...6 as ClosedRange<UInt32> { loss.add(sent: 100 + 10 * sample, retransmitted: 20) }
        #expect(loss.lossRatio == 0)
    }

    @Test("counters may wrap around")
    func wrapping() {
        var loss = PacketLossEstimator()
        for _ in 0...6 { loss.add(sent: .max - 49, retransmitted: .max) }
        loss.add(sent: 50, retransmitted: 24)
        #expect(loss.lossRatio == 0.25)
    }
}
