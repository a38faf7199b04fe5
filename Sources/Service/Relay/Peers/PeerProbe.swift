internal import Cluster
internal import Configuration
internal import EventLoop
package import Migration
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

extension OfflineMigration {
    /// Throws if a peer runs at a lower version, because this node would finalize it as soon as they meet.
    ///
    /// - Returns: The addresses that gave no sign at all.
    package func requireStoppedPeers() async throws -> [String] {
        guard let identity else { return [] }
        let probe = PeerProbe(
            as: ReplicaID(node: identity.node, disk: identity.diskID), of: identity.cluster,
            secrets: try clusterSecrets(configuration))
        var unreachable: [String] = []
        for address in peerAddresses.sorted(by: { $0.description < $1.description }) {
            let reason: String
            switch try await probe.ask(address) {
            case .absent: continue
            case .unreachable:
                unreachable.append(address.description)
                continue
            case .running(_, let version) where version >= Migration.version: continue
            case .running(let node, let version): reason = "node \(node) still runs, at cluster version \(version)"
            case .unknown(let failure): reason = "a process listens at \(address), but gave no version (\(failure))"
            }
            throw StartError("nothing was changed: \(reason); stop all nodes first")
        }
        return unreachable
    }
}
