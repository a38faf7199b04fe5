internal import CTLS
internal import Glibc
internal import Primitives

/// The TLS state of one connection. It encrypts and decrypts between the caller and the socket, and never blocks.
package final class TLSStream {
    package enum HandshakeStep {
        case done, needsInput, needsWritableSocket
        case failed(ConnectionError)
    }

    /// The method table of the socket BIO, shared by all streams.
    // Safe: written once by the lazy initialiser, and OpenSSL only reads it.
    private nonisolated(unsafe) static let bioMethod = baton_wire_method()

    let ssl: OpaquePointer
    let socketBIOState: UnsafeMutablePointer<baton_wire>
    /// On a server, the certificates to choose from.
    private(set) var serverContext: TLSServerContext?
    /// On a server, the policy for client certificates. Cleared after the handshake.
    private(set) var clientCertificatePolicy: ClientCertificatePolicy?
    /// On a client, the cache and key under which new sessions are stored.
    private(set) var resumption: (sessions: TLSSessionCache, key: TLSSessionCache.Key)?
    private var verification = TLSVerification.none
    /// The name of the pre-shared key that was offered. It was accepted only if the handshake completed.
    var presharedKeyName: String?
    /// Handshake bytes that were read from the socket before this stream was created.
    private var prereadBytes: UnsafeMutableRawBufferPointer?
    private(set) var info: TLSInfo?
    /// True if the last read has to wait until the socket is writable, as during a key update.
    private(set) var readNeedsWritableSocket = false
    /// True if the last read stopped for a reason other than an empty socket, such as EOF. The next read must report that reason.
    private var hasUnreportedReadResult = false
    /// OpenSSL's reason code for the last failure, or 0.
    private(set) var failureReason: Int32 = 0

    private init(_ context: OpaquePointer, descriptor: Int32) throws(ConnectionError) {
        ERR_clear_error()
        guard let ssl = SSL_new(context) else { throw .tls(takeTLSErrors()) }
        socketBIOState = .allocate(capacity: 1)
        socketBIOState.initialize(to: baton_wire())
        socketBIOState.pointee.descriptor = descriptor
        self.ssl = ssl
        guard baton_wire_attach(ssl, TLSStream.bioMethod, socketBIOState) == 1 else { throw .tls(takeTLSErrors()) }
        // Lets OpenSSL's callbacks find this stream. The pointer stays valid, because the stream owns `ssl`.
        SSL_set_ex_data(ssl, 0, Unmanaged.passUnretained(self).toOpaque())
    }

    /// The stream that owns `ssl`, for use in callbacks; nil if it belongs to none.
    static func of(_ ssl: OpaquePointer) -> TLSStream? {
        SSL_get_ex_data(ssl, 0).map { Unmanaged<TLSStream>.fromOpaque($0).takeUnretainedValue() }
    }

    /// Creates the server side. `prereadBytes` holds handshake bytes that have already been read from the socket.
    convenience init(
        serverContext: TLSServerContext, clientCertificatePolicy: ClientCertificatePolicy?,
        prereadBytes: UnsafeRawBufferPointer,
        descriptor: Int32
    ) throws(ConnectionError) {
        try self.init(serverContext.defaultContext.pointer, descriptor: descriptor)
        self.serverContext = serverContext
        self.clientCertificatePolicy = clientCertificatePolicy
        SSL_set_accept_state(ssl)
        try clientCertificatePolicy?.apply(to: ssl)
        guard !prereadBytes.isEmpty else { return }
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: prereadBytes.count, alignment: 1)
        copy.copyMemory(from: prereadBytes)
        self.prereadBytes = copy
        socketBIOState.pointee.ahead = UnsafePointer(copy.baseAddress?.assumingMemoryBound(to: UInt8.self))
        socketBIOState.pointee.ahead_count = copy.count
    }

    /// Creates the client side. `name` is verified against the certificate, and is sent as SNI unless it is an IP
    /// address.
    convenience init(
        client: TLSClientContext, name: String?, verification: TLSVerification, peer: SocketAddress, descriptor: Int32
    ) throws(ConnectionError) {
        try self.init(client.context.pointer, descriptor: descriptor)
        SSL_set_connect_state(ssl)
        let isAddress = name.map { IPAddress($0) != nil } ?? false
        if let name, !isAddress, baton_set_server_name(ssl, name) != 1 { throw .tls(takeTLSErrors()) }
        try configureVerification(verification, of: name)
        self.verification = verification
        let key = TLSSessionCache.Key(peer: peer, name: name, verification: verification)
        resumption = (client.sessions, key)
        if let session = client.sessions.takeSession(for: key) { SSL_set_session(ssl, session.pointer) }
    }

    /// Creates a client that accepts any certificate and never resumes a session.
    package convenience init(client: TLSClientContext, descriptor: Int32) throws(ConnectionError) {
        try self.init(client.context.pointer, descriptor: descriptor)
        SSL_set_connect_state(ssl)
    }

    convenience init(
        preshared: PresharedTLSContext, as role: PresharedTLSRole, descriptor: Int32
    ) throws(ConnectionError) {
        switch role {
        case .client:
            try self.init(preshared.client, descriptor: descriptor)
            SSL_set_connect_state(ssl)
        case .server:
            try self.init(preshared.server, descriptor: descriptor)
            SSL_set_accept_state(ssl)
        }
    }

    /// Whether both ends have shown that they know the same key.
    var usedPresharedKey: Bool { SSL_session_reused(ssl) == 1 }

    deinit {
        SSL_free(ssl)
        socketBIOState.deallocate()
        prereadBytes?.deallocate()
    }

    /// Records that the socket is readable or writable. The stream reads or writes the socket only after such a notification.
    package func recordReadiness(hasInput: Bool = false, hasRoom: Bool = false) {
        if hasInput { socketBIOState.pointee.readable = 1 }
        if hasRoom { socketBIOState.pointee.writable = 1 }
    }

    package func handshake() -> HandshakeStep {
        ERR_clear_error()
        let result = SSL_do_handshake(ssl)
        if result == 1 { return finishHandshake() }
        let step: HandshakeStep =
            switch SSL_get_error(ssl, result) {
            case SSL_ERROR_WANT_READ: .needsInput
            case SSL_ERROR_WANT_WRITE: .needsWritableSocket
            default: .failed(lastError("the peer closed the connection during the handshake"))
            }
        if case .failed = step, let resumption { resumption.sessions.forget(resumption.key) }
        return step
    }

    /// Checks pinned keys, records the negotiated parameters, and frees what only the handshake needed.
    private func finishHandshake() -> HandshakeStep {
        serverContext = nil
        clientCertificatePolicy = nil
        if socketBIOState.pointee.ahead_count == 0 {
            prereadBytes?.deallocate()
            prereadBytes = nil
        }
        let peer = SSL_get1_peer_certificate(ssl).map { certificate in
            defer { X509_free(certificate) }
            return TLSCertificate(certificate)
        }
        if !verification.pinnedPublicKeyDigests.isEmpty,
            !verification.pinnedPublicKeyDigests.contains(peer?.publicKeyDigest ?? [])
        {
            if let resumption { resumption.sessions.forget(resumption.key) }
            return .failed(
                .tls(
                    "the server's public key matches none of the pinned keys; its hash "
                        + "is \(hexadecimal(peer?.publicKeyDigest ?? []))"))
        }
        let cipher = SSL_get_current_cipher(ssl)
        let isVerified =
            resumption == nil
            ? peer != nil && SSL_get_verify_mode(ssl) != SSL_VERIFY_NONE && SSL_get_verify_result(ssl) == Int(X509_V_OK)
            : verification != .none
        info = TLSInfo(
            protocolVersion: String(cString: SSL_get_version(ssl)),
            cipher: SSL_CIPHER_get_name(cipher).map { String(cString: $0) } ?? "?",
            serverName: SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name).map { String(cString: $0) },
            verified: isVerified, resumed: SSL_session_reused(ssl) == 1, peerCertificate: peer)
        return .done
    }

    package func read(into room: UnsafeMutableRawBufferPointer) -> Connection.IOResult {
        readNeedsWritableSocket = false
        var total = 0
        // `SSL_read` returns one record per call, and several small ones may be waiting.
        while total < room.count {
            // Skip `SSL_read` if there is no input, because it would allocate its buffer for nothing.
            if isDrained { return total > 0 ? .transferred(total) : .wouldBlock }
            clearErrors()
            let count = SSL_read(
                ssl, room.baseAddress.map { $0 + total }, Int32(min(room.count - total, Int(Int32.max))))
            if count > 0 {
                total += Int(count)
                continue
            }
            let error = SSL_get_error(ssl, count)
            hasUnreportedReadResult = error != SSL_ERROR_WANT_READ
            if total > 0 { break }  // the next call will meet the same condition
            switch error {
            case SSL_ERROR_WANT_READ: return .wouldBlock
            case SSL_ERROR_WANT_WRITE:
                readNeedsWritableSocket = true
                return .wouldBlock
            case SSL_ERROR_ZERO_RETURN: return .endOfStream
            default: return .failed(lastError("the connection ended unexpectedly"))
            }
        }
        return .transferred(total)
    }

    /// Whether neither the socket nor OpenSSL has anything to report: no bytes (SSL_pending(3)), no EOF and no error.
    private var isDrained: Bool {
        socketBIOState.pointee.readable == 0 && socketBIOState.pointee.ahead_count == 0 && !hasUnreportedReadResult
            && SSL_has_pending(ssl) == 0
    }

    package func write(_ bytes: UnsafeRawBufferPointer) -> Connection.IOResult {
        clearErrors()
        let count = SSL_write(ssl, bytes.baseAddress, Int32(min(bytes.count, Int(Int32.max))))
        if count > 0 { return .transferred(Int(count)) }
        switch SSL_get_error(ssl, count) {
        case SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE: return .wouldBlock
        case SSL_ERROR_ZERO_RETURN: return .endOfStream
        default: return .failed(lastError("the connection ended unexpectedly"))
        }
    }

    /// Empties the error queue for `SSL_get_error`. It is nearly always empty, and checking is ten times cheaper than clearing.
    private func clearErrors() { if ERR_peek_error() != 0 { ERR_clear_error() } }

    /// Sends the `close_notify` alert, which tells the peer that no more data follows.
    func sendCloseNotify() {
        guard SSL_is_init_finished(ssl) == 1 else { return }
        SSL_shutdown(ssl)
        ERR_clear_error()
    }

    /// The error for the last failed call: a socket error, a certificate error, or OpenSSL's own message.
    private func lastError(_ otherwise: String) -> ConnectionError {
        failureReason = ERR_GET_REASON(ERR_peek_error())
        if socketBIOState.pointee.error != 0 {
            ERR_clear_error()
            return .reset(socketBIOState.pointee.error)
        }
        let verdict = SSL_get_verify_mode(ssl) == SSL_VERIFY_NONE ? Int(X509_V_OK) : SSL_get_verify_result(ssl)
        if verdict != Int(X509_V_OK), let text = X509_verify_cert_error_string(verdict) {
            ERR_clear_error()
            let peer = SSL_is_server(ssl) == 1 ? "client" : "server"
            return .tls("the \(peer)'s certificate is not trusted (\(String(cString: text)))")
        }
        if socketBIOState.pointee.ended != 0 {
            ERR_clear_error()
            return .tls(otherwise)
        }
        return .tls(takeTLSErrors())
    }
}
