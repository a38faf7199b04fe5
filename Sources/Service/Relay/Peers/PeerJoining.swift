package import EventLoop
internal import Primitives

/// The exchange in which `baton setup` on a new host gets a node's settings (`protocol.md`, 'Addressed').
package enum JoinProtocol {
    /// Sent instead of a `Hello`, in one TLS record.
    static let request = Array("JOIN VERSION 1\n".utf8)
    static let timeout = Duration.seconds(30)
    package static let maximumResponseSize = 64 << 20

    /// Returns the response for the host with this address.
    package typealias Responder = @Sendable (_ client: String) async -> [UInt8]
    /// `local` is this host's address on the connection.
    package typealias Response = (bytes: [UInt8], local: String)

    package static func fetch(from node: HostPort, secrets: ClusterSecrets) async throws -> Response {
        let loop = try Loop(name: "join")
        let resolver = try Resolver(on: loop)
        try loop.start()
        defer { loop.stop() }
        let result: Result<Response, any Error> = await loop.perform {
            var failure: any Error = ConnectionError.refused
            do {
                for address in try await resolver.resolve(host: node.host, port: node.port) {
                    do { return .success(try await fetch(address, secrets, loop)) } catch { failure = error }
                }
            } catch { failure = error }
            return .failure(failure)
        }
        return try result.get()
    }

    private static func fetch(_ node: SocketAddress, _ secrets: ClusterSecrets, _ loop: Loop) async throws -> Response {
        let (greeted, deadline) = (Clock.instant() + .seconds(5), Clock.instant() + timeout)
        let connection = try await Connection.connect(to: node, on: loop, deadline: greeted)
        defer { connection.close() }
        do throws(PresharedTLSError) {
            _ = try await connection.startTLS(preshared: secrets.tls, as: .client, deadline: greeted)
        } catch {
            if case .connection(let cause) = error { throw cause }
            throw StartError("it does not accept the invitation's secret")
        }
        var response: Response = ([], connection.localAddress.host)
        connection.write(request)
        while response.bytes.count <= maximumResponseSize, try await connection.readMore(deadline: deadline) {
            connection.input.withUnreadBytes { response.bytes += $0 }
            connection.input.consumeAll()
        }
        return response
    }
}

extension RelayHandle {
    package func answerJoiningHosts(with responder: @escaping JoinProtocol.Responder) async {
        await onLoop { [host] in host.peers?.joinResponder = responder }
    }
}
