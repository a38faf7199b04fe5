internal import AdminTypes
internal import ClusterStatus
internal import EventLoop
internal import Glibc
internal import NodeServices
internal import Primitives

/// A status from a node that has had time to find its peers. Until then it reports that no majority is left, although the other
/// nodes may be serving.
struct SettledStatus {
    /// How long after its start a node without a majority is asked again.
    private static let startupSeconds = 3.0

    private(set) var json: [UInt8]
    private(set) var answer: StatusAnswer

    init(_ client: AdminClient) throws {
        try self.init {
            let json = try client.responseBody(from: Endpoints.status)
            return (json, try client.decode(json))
        }
    }

    init(asking ask: () throws -> ([UInt8], StatusAnswer)) rethrows {
        (json, answer) = try ask()
        let name = answer.from
        let upSeconds = answer.nodes.first { $0.name == name }?.upSeconds ?? Self.startupSeconds
        let began = Clock.instant()
        while !answer.copies.majority, max(0, upSeconds) + (Clock.instant() - began).inSeconds < Self.startupSeconds {
            usleep(100_000)
            (json, answer) = try ask()
        }
    }
}
