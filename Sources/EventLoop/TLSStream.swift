internal import CTLS
internal import Glibc
internal import Primitives

/// The TLS state of one connection: moves bytes between the caller and the socket, never blocks.
package final class TLSStream {
    package enum Step {
        case done, needsInput, needsRoom
        case failed(ConnectionError)
    }

    /// The BIO's methods, made once.
    // Safe: written once by the lazy initialiser, and OpenSSL only reads it.
    private nonisolated(unsafe) static let method = baton_wire_method()

    let ssl: OpaquePointer
    let wire: UnsafeMutablePointer<baton_wire>
    /// The certificates to choose from, on the server's side.
    private(set) var server: TLSServerContext?
    /// What is asked of clients, until the handshake is over.
    private(set) var clients: TLSClientCheck?
    /// Where new sessions are kept, on the client's side.
    private(set) var resumption: (sessions: TLSSessions, key: TLSSessions.Key)?
    private var verification = TLSVerification.none
    /// The name of the preshared key that was offered, and taken if the handshake came to its end.
    var presharedKeyName: String?
    /// What the peer had sent of the handshake before this stream began.
    private var ahead: UnsafeMutableRawBufferPointer?
    private(set) var info: TLSInfo?
    /// A read came to need a write (a key update).
    private(set) var readWaitsForRoom = false
    /// The last read stopped for another reason than an empty socket, which the next one has to report.
    private var isReadPending = false
    /// OpenSSL's number for why the last call failed, or 0.
    private(set) var failureReason: Int32 = 0

    private init(_ context: OpaquePointer, descriptor: Int32) throws(ConnectionError) {
        ERR_clear_error()
        guard let ssl = SSL_new(context) else { throw .tls(takeTLSErrors()) }
        wire = .allocate(capacity: 1)
        wire.initialize(to: baton_wire())
        wire.pointee.descriptor = descriptor
        self.ssl = ssl
        guard baton_wire_attach(ssl, TLSStream.method, wire) == 1 else { throw .tls(takeTLSErrors()) }
        // Where OpenSSL's callbacks find it. It outlives `ssl`, which it frees.
        SSL_set_ex_data(ssl, 0, Unmanaged.passUnretained(self).toOpaque())
    }

    /// The stream of a callback; nil for one that is no `TLSStream`'s.
    static func of(_ ssl: OpaquePointer) -> TLSStream? {
        SSL_get_ex_data(ssl, 0).map { Unmanaged<TLSStream>.fromOpaque($0).takeUnretainedValue() }
    }

    /// `ahead` is what has been read of the handshake already.
    convenience init(
        server: TLSServerContext, clients: TLSClientCheck?, ahead: UnsafeRawBufferPointer, descriptor: Int32
    ) throws(ConnectionError) {
        try self.init(server.first.pointer, descriptor: descriptor)
        self.server = server
        self.clients = clients
        SSL_set_accept_state(ssl)
        try clients?.apply(to: ssl)
        guard !ahead.isEmpty else { return }
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: ahead.count, alignment: 1)
        copy.copyMemory(from: ahead)
        self.ahead = copy
        wire.pointee.ahead = UnsafePointer(copy.baseAddress?.assumingMemoryBound(to: UInt8.self))
        wire.pointee.ahead_count = copy.count
    }

    /// `name` is sent to the server unless it is an address, and is what its certificate must be for.
    convenience init(
        client: TLSClientContext, name: String?, verification: TLSVerification, peer: SocketAddress, descriptor: Int32
    ) throws(ConnectionError) {
        try self.init(client.context.pointer, descriptor: descriptor)
        SSL_set_connect_state(ssl)
        let isAddress = name.map { IPAddress($0) != nil } ?? false
        if let name, !isAddress, baton_set_server_name(ssl, name) != 1 { throw .tls(takeTLSErrors()) }
        try demand(verification, of: name)
        self.verification = verification
        let key = TLSSessions.Key(peer: peer, name: name, verification: verification)
        resumption = (client.sessions, key)
        if let session = client.sessions.remove(for: key) { SSL_set_session(ssl, session.pointer) }
    }

    /// Takes whatever certificate the server has, and begins anew each time.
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
        wire.deallocate()
        ahead?.deallocate()
    }

    /// What the system says of the socket; without its word nothing is read or written.
    package func note(hasInput: Bool = false, hasRoom: Bool = false) {
        if hasInput { wire.pointee.readable = 1 }
        if hasRoom { wire.pointee.writable = 1 }
    }

    package func handshake() -> Step {
        ERR_clear_error()
        let result = SSL_do_handshake(ssl)
        if result == 1 { return conclude() }
        let step: Step =
            switch SSL_get_error(ssl, result) {
            case SSL_ERROR_WANT_READ: .needsInput
            case SSL_ERROR_WANT_WRITE: .needsRoom
            default: .failed(failure("the peer closed the connection during the handshake"))
            }
        if case .failed = step, let resumption { resumption.sessions.forget(resumption.key) }
        return step
    }

    /// Says what was agreed on, and lets go of what only the handshake needed.
    private func conclude() -> Step {
        server = nil
        clients = nil
        if wire.pointee.ahead_count == 0 {
            ahead?.deallocate()
            ahead = nil
        }
        let peer = SSL_get1_peer_certificate(ssl).map { certificate in
            defer { X509_free(certificate) }
            return TLSCertificate(certificate)
        }
        if !verification.publicKeys.isEmpty, !verification.publicKeys.contains(peer?.publicKey ?? []) {
            if let resumption { resumption.sessions.forget(resumption.key) }
            return .failed(
                .tls(
                    "the server's public key matches none of the pinned keys; its hash "
                        + "is \(hexadecimal(peer?.publicKey ?? []))"))
        }
        let cipher = SSL_get_current_cipher(ssl)
        let isVerified =
            resumption == nil
            ? peer != nil && SSL_get_verify_mode(ssl) != SSL_VERIFY_NONE && SSL_get_verify_result(ssl) == Int(X509_V_OK)
            : verification != .none
        info = TLSInfo(
            protocolVersion: String(cString: SSL_get_version(ssl)),
            cipher: SSL_CIPHER_get_name(cipher).map { String(cString: $0) } ?? "?",
            bits: Int(SSL_CIPHER_get_bits(cipher, nil)),
            serverName: SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name).map { String(cString: $0) },
            verified: isVerified, resumed: SSL_session_reused(ssl) == 1, peerCertificate: peer)
        return .done
    }

    package func read(into room: UnsafeMutableRawBufferPointer) -> Connection.Step {
        readWaitsForRoom = false
        var total = 0
        // A record a call; several small ones may be waiting already.
        while total < room.count {
            // OpenSSL would allocate its buffer only to find that there is nothing.
            if isDrained { return total > 0 ? .moved(total) : .wouldBlock }
            clearErrors()
            let count = SSL_read(
                ssl, room.baseAddress.map { $0 + total }, Int32(min(room.count - total, Int(Int32.max))))
            if count > 0 {
                total += Int(count)
                continue
            }
            let error = SSL_get_error(ssl, count)
            isReadPending = error != SSL_ERROR_WANT_READ
            if total > 0 { break }  // whatever it is comes again at the next call
            switch error {
            case SSL_ERROR_WANT_READ: return .wouldBlock
            case SSL_ERROR_WANT_WRITE:
                readWaitsForRoom = true
                return .wouldBlock
            case SSL_ERROR_ZERO_RETURN: return .end
            default: return .failed(failure("the connection ended unexpectedly"))
            }
        }
        return .moved(total)
    }

    /// Neither the socket nor OpenSSL has anything to tell: no bytes (SSL_pending(3)), no end and no error.
    private var isDrained: Bool {
        wire.pointee.readable == 0 && wire.pointee.ahead_count == 0 && !isReadPending && SSL_has_pending(ssl) == 0
    }

    package func write(_ bytes: UnsafeRawBufferPointer) -> Connection.Step {
        clearErrors()
        let count = SSL_write(ssl, bytes.baseAddress, Int32(min(bytes.count, Int(Int32.max))))
        if count > 0 { return .moved(Int(count)) }
        switch SSL_get_error(ssl, count) {
        case SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE: return .wouldBlock
        case SSL_ERROR_ZERO_RETURN: return .end
        default: return .failed(failure("the connection ended unexpectedly"))
        }
    }

    /// `SSL_get_error` needs an empty queue. It nearly always is, and to look costs a tenth of clearing it.
    private func clearErrors() { if ERR_peek_error() != 0 { ERR_clear_error() } }

    /// Tells the peer that nothing more comes (`close_notify`).
    func sayGoodbye() {
        guard SSL_is_init_finished(ssl) == 1 else { return }
        SSL_shutdown(ssl)
        ERR_clear_error()
    }

    /// Why the last call failed: the socket, the certificate, or what OpenSSL says.
    private func failure(_ otherwise: String) -> ConnectionError {
        failureReason = ERR_GET_REASON(ERR_peek_error())
        if wire.pointee.error != 0 {
            ERR_clear_error()
            return .reset(wire.pointee.error)
        }
        let verdict = SSL_get_verify_mode(ssl) == SSL_VERIFY_NONE ? Int(X509_V_OK) : SSL_get_verify_result(ssl)
        if verdict != Int(X509_V_OK), let text = X509_verify_cert_error_string(verdict) {
            ERR_clear_error()
            let peer = SSL_is_server(ssl) == 1 ? "client" : "server"
            return .tls("the \(peer)'s certificate is not trusted (\(String(cString: text)))")
        }
        if wire.pointee.ended != 0 {
            ERR_clear_error()
            return .tls(otherwise)
        }
        return .tls(takeTLSErrors())
    }
}
