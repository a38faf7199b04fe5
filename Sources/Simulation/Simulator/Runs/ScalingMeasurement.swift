import Cluster
import Node
import Primitives

/// A number of protocol messages and their encoded size, without TLS and TCP.
package struct Traffic: Sendable {
    package var messages = 0.0
    package var bytes = 0.0

    fileprivate mutating func record(_ message: Message) {
        messages += 1
        do { bytes += Double(try Wire.encode(message).count) } catch { bytes += Double(error.length) }
    }

    fileprivate static func / (traffic: Traffic, divisor: Int) -> Traffic {
        Traffic(messages: traffic.messages / Double(divisor), bytes: traffic.bytes / Double(divisor))
    }
}

/// The traffic between nodes. Heartbeats and digests are counted separately, because they depend on time and not on mail.
struct PeerTraffic {
    var heartbeats = Traffic()
    var nonHeartbeats = Traffic()

    mutating func record(_ message: Message) {
        switch message {
        case .pulse, .pulseReply, .recordsDigest: heartbeats.record(message)
        default: nonHeartbeats.record(message)
        }
    }
}

/// The traffic between the nodes of a healthy cluster that keeps three copies of each message.
package struct ScalingMeasurement: Sendable {
    /// The traffic that one idle node sends per second.
    package let idleTrafficPerSecond: Traffic
    /// The traffic of all nodes for one small message, from its acceptance to its delivery.
    package let trafficPerMail: Traffic
    /// Like `trafficPerMail`, for a message with an idempotency key.
    package let trafficPerKeyedMail: Traffic
    /// The first invariant that the run violated.
    package let violation: String?

    package init(nodes: Int) {
        var configuration = Plan.configuration(upstreams: 1, seed: 1)
        configuration.replicas = 3
        configuration.lease = .seconds(2)
        // Raise the cluster-wide connection limit, so that no node has to wait for its share.
        configuration.upstreams[0].maximumConnections = 10 * nodes
        let simulation = Simulation(scenario: configuration, nodes: nodes)
        // The first messages open connections to the upstream.
        _ = simulation.trafficPerMail(hasKey: false)
        let seconds = 4
        idleTrafficPerSecond =
            simulation.measureTraffic { simulation.run(for: .seconds(seconds)) }.heartbeats / (nodes * seconds)
        trafficPerMail = simulation.trafficPerMail(hasKey: false)
        trafficPerKeyedMail = simulation.trafficPerMail(hasKey: true)
        violation = simulation.violation
    }
}

extension Simulation {
    fileprivate func measureTraffic(during work: () -> Void) -> PeerTraffic {
        traffic = PeerTraffic()
        work()
        return traffic.take() ?? PeerTraffic()
    }

    /// The traffic per mail. Each node gets one mail at a time, so that no protocol message is shared between two mails.
    fileprivate func trafficPerMail(hasKey: Bool) -> Traffic {
        let rounds = 8
        let sent = measureTraffic {
            for _ in 0..<rounds {
                for node in machines.indices { send(to: ["r@example.net"], at: node, hasKey: hasKey, mayStream: false) }
                run(for: .milliseconds(250))
            }
        }
        if unfinishedMessageCount > 0 { fail("\(unfinishedMessageCount) messages were not delivered in time") }
        return sent.nonHeartbeats / (rounds * machines.count)
    }
}
