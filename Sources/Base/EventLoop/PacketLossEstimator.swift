internal import CLinux

/// Estimates the packet loss of a TCP connection from the kernel's retransmission counters, over the last few samples.
package struct PacketLossEstimator: Sendable {
    private static let windowSampleCount = 6
    /// With fewer retransmissions than this, as on an idle connection, the estimate is unreliable and 0 is reported.
    private static let minimumRetransmissions: UInt32 = 10

    /// The counters are cumulative, and wrap around.
    private var samples: [(sent: UInt32, retransmitted: UInt32)] = [(0, 0)]

    package init() {}

    package mutating func sample(_ connection: Connection) {
        var (sent, retransmitted): (UInt32, UInt32) = (0, 0)
        guard connection.isOpen, baton_tcp_segments(connection.rawDescriptor, &sent, &retransmitted) == 0 else {
            return
        }
        add(sent: sent, retransmitted: retransmitted)
    }

    package mutating func add(sent: UInt32, retransmitted: UInt32) {
        samples = samples.suffix(PacketLossEstimator.windowSampleCount) + [(sent, retransmitted)]
    }

    /// The share of segments that were retransmissions, from 0 to 1.
    package var lossRatio: Double {
        let (first, last) = (samples[0], samples[samples.count - 1])
        let (sent, retransmitted) = (last.sent &- first.sent, last.retransmitted &- first.retransmitted)
        guard retransmitted >= PacketLossEstimator.minimumRetransmissions else { return 0 }
        return Double(retransmitted) / Double(max(sent, retransmitted))
    }
}
