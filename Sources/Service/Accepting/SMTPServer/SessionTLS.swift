internal import EventLoop
internal import Primitives
internal import SMTP

extension SMTPSession {
    func startTLS(_ reply: Reply) async throws {
        guard let timeout = server.handshakeLimiter.begin() else {
            let refusal = session.tlsUnavailable()
            logRejection(refusal, "starttls")
            return write(refusal)
        }
        write(reply)
        var info = try await handshake(within: timeout) { tls, check, deadline throws(ConnectionError) in
            try await connection.startTLS(server: tls, clients: check, deadline: deadline)
        }
        scanner = CommandLineScanner(maximumLength: session.policy.maximumLineLength)
        if login != nil { (login, user) = (nil, "") }
        if hasUsedXClient { info.mayRelay = false }
        session.tlsStarted(info)
    }

    /// TLS from the first byte (RFC 8314 §3).
    func startImplicitTLS() async throws {
        guard let timeout = server.handshakeLimiter.begin() else { return connection.close() }
        let info = try await handshake(within: timeout) { tls, check, deadline throws(ConnectionError) in
            try await connection.startImplicitTLS(server: tls, clients: check, deadline: deadline)
        }
        session = ServerSession(policy: session.policy, client: ClientInfo(address: client.host, tls: info))
    }

    private func handshake(
        within timeout: Duration,
        _ go: (TLSServerContext, ClientCertificatePolicy?, Instant) async throws(ConnectionError) -> Void
    ) async throws -> SMTP.TLSInfo {
        var isDone = false
        defer { server.handshakeLimiter.end(isDone: isDone) }
        guard let tls = server.tls else { throw SessionEnded.closed }
        do throws(ConnectionError) {
            try await go(
                tls.context(for: listener), tls.clientCertificatePolicy(at: listener.address), Clock.instant() + timeout
            )
        } catch {
            server.log.log(
                "tls-failed", .info, [.init("client", client.host), .init("reason", error.description)])
            throw error
        }
        guard let info = connection.tls else { throw SessionEnded.closed }
        isDone = true
        return tls.info(of: info)
    }
}
