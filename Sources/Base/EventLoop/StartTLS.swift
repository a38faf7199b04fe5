package import Primitives

extension Connection {
    /// Upgrades to TLS as the server. Queued output, such as the reply to STARTTLS, is sent in plaintext first. All
    /// input read before the handshake is discarded, because an attacker may have injected it (RFC 3207 §6,
    /// CVE-2011-0411). Plaintext that is still in the socket makes the handshake fail.
    package func startTLS(
        server: TLSServerContext, clients: ClientCertificatePolicy? = nil, deadline: Instant
    ) async throws(ConnectionError) {
        try await prepareForTLS(deadline: deadline)
        try await serveTLS(server, clients, deadline)
    }

    /// Starts implicit TLS as the server (RFC 8314 §3). Input that has already been read, as after a load balancer's
    /// PROXY header, is treated as the start of the handshake.
    package func startImplicitTLS(
        server: TLSServerContext, clients: ClientCertificatePolicy? = nil, deadline: Instant
    ) async throws(ConnectionError) {
        precondition(tlsStream == nil && output.isEmpty, "something was said in the clear")
        try await serveTLS(server, clients, deadline)
    }

    /// Upgrades to TLS as the client, discarding earlier input as the server does. `serverName` is sent as SNI unless
    /// it is an IP address. `verify` says how to check the server's certificate.
    package func startTLS(
        client: TLSClientContext, serverName: String?, verify: TLSVerification, deadline: Instant
    ) async throws(ConnectionError) {
        try await prepareForTLS(deadline: deadline)
        if let proxy = moveToPool() {
            return try await performHandshake(through: proxy) { socket throws(ConnectionError) in
                try await socket.startTLS(client: client, serverName: serverName, verify: verify, deadline: deadline)
            }
        }
        let stream = try closingOnFailure { () throws(ConnectionError) in
            try TLSStream(client: client, name: serverName, verification: verify, peer: peer, descriptor: rawDescriptor)
        }
        try await performHandshake(stream, deadline: deadline) { () throws(ConnectionError) in stream.handshake() }
    }

    private func serveTLS(
        _ server: TLSServerContext, _ clients: ClientCertificatePolicy?, _ deadline: Instant
    ) async throws(ConnectionError) {
        if let proxy = moveToPool() {
            let ahead = input.withUnreadBytes { Array($0) }
            input.consumeAll()
            return try await performHandshake(through: proxy) { socket throws(ConnectionError) in
                ahead.withUnsafeBytes { if !$0.isEmpty { socket.input.append($0, from: socket.core.bufferPool) } }
                try await socket.serveTLS(server, clients, deadline)
            }
        }
        let stream = try closingOnFailure { () throws(ConnectionError) in
            try input.withUnreadBytes { ahead throws(ConnectionError) in
                try TLSStream(
                    serverContext: server, clientCertificatePolicy: clients, prereadBytes: ahead,
                    descriptor: rawDescriptor)
            }
        }
        input.consumeAll()
        try await performHandshake(stream, deadline: deadline) { () async throws(ConnectionError) in
            try await handshakeStepWithinBudget(in: stream)
        }
    }

    func prepareForTLS(deadline: Instant) async throws(ConnectionError) {
        precondition(tlsStream == nil && tls == nil, "TLS within TLS")
        try await flush(until: .empty, deadline: deadline)
        input.consumeAll()
    }

    /// Runs the handshake to its end. A failure closes the connection, because the state of the stream is then unknown.
    func performHandshake(
        _ stream: TLSStream, deadline: Instant, step: () async throws(ConnectionError) -> TLSStream.HandshakeStep
    ) async throws(ConnectionError) {
        transferReadiness(to: stream)
        do throws(ConnectionError) {
            while true {
                if let closeReason { throw closeReason }
                switch try await step() {
                case .done: return
                case .needsInput: try await waitUntilReadable(deadline: deadline)
                case .needsWritableSocket: try await waitUntilWritable(level: 0, deadline: deadline)
                case .failed(let error): throw error
                }
            }
        } catch {
            tearDown(error)
            throw error
        }
    }

    private func performHandshake(
        through proxy: SocketProxy, _ handshake: @escaping @Sendable (Connection) async throws(ConnectionError) -> Void
    ) async throws(ConnectionError) {
        precondition(!proxy.isReading, "a read would take the handshake's bytes")
        do throws(ConnectionError) {
            proxy.tls = try await proxy.run { socket throws(ConnectionError) in
                try await handshake(socket)
                return socket.tls
            }
        } catch {
            tearDown(error)
        }
        if let closeReason { throw closeReason }
    }

    private func closingOnFailure(_ make: () throws(ConnectionError) -> TLSStream) throws(ConnectionError) -> TLSStream
    {
        do {
            return try make()
        } catch {
            tearDown(error)
            throw error
        }
    }
}
