internal import CTLS
internal import Synchronization

/// A TLS client's trusted authorities, its optional client certificate, and its cache of resumable sessions.
package final class TLSClientContext: Sendable {
    let context: TLSContext
    let sessions = TLSSessionCache()
    /// The client certificate, presented to servers that request one.
    package let certificate: LoadedCertificate?

    /// Trusts the authorities in `authorityFile` (PEM), or the system's if it is nil.
    package init(authorityFile: String? = nil, certificate: CertificateFiles? = nil) throws(TLSConfigurationError) {
        let context = try TLSContext(TLS_client_method())
        let pointer = context.pointer
        SSL_CTX_dane_enable(pointer)
        ERR_clear_error()
        if let authorityFile {
            guard SSL_CTX_load_verify_locations(pointer, authorityFile, nil) == 1 else {
                throw TLSConfigurationError(
                    description: "\(authorityFile): no usable certificates (\(takeTLSErrors()))")
            }
        } else {
            SSL_CTX_set_default_verify_paths(pointer)
        }
        self.certificate = try certificate.map(context.loadCertificate)
        self.context = context
        let mode = SSL_SESS_CACHE_CLIENT | SSL_SESS_CACHE_NO_INTERNAL
        SSL_CTX_ctrl(pointer, SSL_CTRL_SET_SESS_CACHE_MODE, Int(mode), nil)
        SSL_CTX_sess_set_new_cb(pointer, cacheNewSession)
    }
}

/// A cache of resumable TLS sessions (RFC 8446 §2.2, RFC 5077), which save both sides the signatures. A session is
/// keyed by its address, server name and verification policy, so resuming it proves as much as a full handshake.
final class TLSSessionCache: Sendable {
    struct Key: Hashable, Sendable {
        var peer: SocketAddress
        var name: String?
        var verification: TLSVerification
    }

    /// The limit on distinct keys. Beyond it, the least recently used one is evicted.
    static let maximumServers = 256
    /// The limit on sessions per key: about the number of connections that are opened at once.
    static let maximumSessionsPerServer = 8

    private struct Entry {
        var sessions: [TLSSession] = []
        var lastUseTick: UInt64 = 0
    }

    private struct State {
        var entries: [Key: Entry] = [:]
        var useCounter: UInt64 = 0
    }

    private let state = Mutex(State())

    var count: Int { state.withLock { $0.entries.values.reduce(0) { $0 + $1.sessions.count } } }

    var keys: [Key] { state.withLock { Array($0.entries.keys) } }

    /// Returns the newest session for a key. A TLS 1.3 session is removed, because it must be used only once (RFC 8446
    /// §C.4).
    func takeSession(for key: Key) -> TLSSession? {
        state.withLock { state in
            state.useCounter += 1
            state.entries[key]?.lastUseTick = state.useCounter
            guard let newest = state.entries[key]?.sessions.last else { return nil }
            if newest.isSingleUse { state.entries[key]?.sessions.removeLast() }
            return newest
        }
    }

    func store(_ session: TLSSession, for key: Key) {
        state.withLock { state in
            state.useCounter += 1
            if state.entries[key] == nil, state.entries.count >= TLSSessionCache.maximumServers,
                let oldest = state.entries.min(by: { $0.value.lastUseTick < $1.value.lastUseTick })
            {
                state.entries[oldest.key] = nil
            }
            var entry = state.entries.removeValue(forKey: key) ?? Entry()
            if entry.sessions.count >= TLSSessionCache.maximumSessionsPerServer { entry.sessions.removeFirst() }
            entry.sessions.append(session)
            entry.lastUseTick = state.useCounter
            state.entries[key] = entry
        }
    }

    /// Drops a key's sessions after a failed handshake, so that the next attempt makes a full handshake.
    func forget(_ key: Key) { state.withLock { $0.entries[key] = nil } }
}

// Sendable: OpenSSL counts its references atomically, and a session is not changed once it is made.
final class TLSSession: @unchecked Sendable {
    let pointer: OpaquePointer

    init(owning pointer: OpaquePointer) { self.pointer = pointer }

    deinit { SSL_SESSION_free(pointer) }

    var isSingleUse: Bool { SSL_SESSION_get_protocol_version(pointer) >= TLS1_3_VERSION }
}

/// OpenSSL's callback for a new session from the server. Returning 1 takes ownership of the session.
private func cacheNewSession(_ ssl: OpaquePointer?, _ session: OpaquePointer?) -> Int32 {
    guard let ssl, let session, SSL_SESSION_is_resumable(session) == 1, let resumption = TLSStream.of(ssl)?.resumption
    else { return 0 }
    resumption.sessions.store(TLSSession(owning: session), for: resumption.key)
    return 1
}
