import Cluster
import Journal
import Primitives
import Routing
import SMTP

@testable import Node

/// Sample values for tests that create no `Node`.
protocol ComponentTests {}

extension ComponentTests {
    var start: Instant { time(0).instant }
    var journal: JournalID { JournalID(ULID(high: 1, low: 1)) }
    var messageID: MessageID { MessageID(ULID(high: 1, low: 2)) }

    func time(_ seconds: Int) -> Now {
        Now(
            instant: Instant(nanoseconds: 0) + .seconds(1000 + seconds),
            wall: WallTime(milliseconds: 1_790_000_000_000) + .seconds(seconds))
    }

    func disk(_ node: String) -> ReplicaID { ReplicaID(node: node, disk: DiskID(ULID(high: 1, low: 3))) }
    func address(_ text: String) -> Address { Address(parsed: Array(text.utf8)) }

    var configuration: NodeConfiguration {
        var configuration = NodeConfiguration(
            cluster: "test", replica: disk("a"), hostname: "relay.example",
            upstreams: [Upstream(name: "up", addresses: ["up.example:25"])], routes: [], seed: 1)
        configuration.useSetupDefaults()
        return configuration
    }

    func makeCluster() -> ClusterNode { ClusterNode(settings: ClusterSettings(configuration), at: start) }

    func makeRouter() -> Router {
        Router(
            upstreams: configuration.upstreams, routes: [], bounceUpstreams: [], settings: RoutingSettings(),
            classifier: .standard, me: "a", start: 1)
    }

    /// Adds a message with two recipients, both due at `start`.
    func addMessage(to queue: inout MessageQueue) -> MessageKey {
        let record = AcceptRecord(
            id: messageID, time: time(0).wall, reversePath: nil,
            recipients: [address("a@x.example").bytes, address("b@x.example").bytes], content: .inline([]), size: 100)
        return queue.insert(Message(record, in: journal, runs: [], at: time(0)))
    }
}
