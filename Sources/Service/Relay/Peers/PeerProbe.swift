internal import Cluster
internal import EventLoop
internal import Primitives

/// Asks a node for its cluster version, without becoming its peer.
struct PeerProbe: Sendable {
    enum Answer: Equatable, Sendable {
        /// The port refuses connections.
        case absent
        /// The host is switched off, or hidden by the network.
        case unreachable
        case running(node: String, version: UInt32)
        case unknown(String)
    }

    private static let timeout = Duration.seconds(3)

    private let hello: Hello
    private let secrets: ClusterSecrets?

    init(as me: ReplicaID, of cluster: String, secrets: ClusterSecrets?) {
        // No node is at version 0. Each replies with its own version, and closes the connection without a warning.
        hello = Hello(
            cluster: cluster, from: me, toNode: "", toDisk: nil, incarnation: 0, previousIncarnation: 0, address: "",
            protocols: 0...VersionGate.readableVersions.upperBound, formats: 1...1, systemTime: Clock.systemNow().wall)
        self.secrets = secrets
    }

    func ask(_ node: HostPort) async throws -> Answer {
        let loop = try Loop(name: "probe")
        let resolver = try Resolver(on: loop)
        try loop.start()
        defer { loop.stop() }
        return await loop.perform {
            var answer = Answer.unreachable
            // A stopped container has no address.
            for address in (try? await resolver.resolve(host: node.host, port: node.port)) ?? [] {
                let connection: Connection
                do throws(ConnectionError) {
                    connection = try await Connection.connect(
                        to: address, on: loop, deadline: Clock.instant() + Self.timeout)
                } catch {
                    if case .refused = error { answer = .absent }
                    continue
                }
                defer { connection.close() }
                do { return try await greet(connection) } catch PresharedTLSError.noSharedKey {
                    return .unknown("the cluster secrets do not match")
                } catch { return .unknown("\(error)") }
            }
            return answer
        }
    }

    private func greet(_ connection: Connection) async throws -> Answer {
        guard let secrets else { return .unknown("this configuration has no cluster.listen") }
        let deadline = Clock.instant() + Self.timeout
        _ = try await connection.startTLS(preshared: secrets.tls, as: .client, deadline: deadline)
        connection.write(Wire.encode(hello))
        var reader = WireReader()
        let theirs = try await reader.readHello(from: connection, deadline)
        return .running(node: theirs.from.node, version: theirs.protocols.lowerBound)
    }
}
