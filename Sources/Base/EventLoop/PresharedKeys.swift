internal import CCrypto
internal import CTLS
internal import Glibc
internal import Primitives

/// A TLS pre-shared key, and the name (PSK identity) that identifies it in the handshake (RFC 8446 §2.2).
///
/// Both are derived from one secret by HKDF (RFC 5869) with separate labels, so the name reveals nothing about the key. The name
/// depends only on the secret, while the key also depends on a context string. A server can therefore distinguish a peer with a
/// different secret from a peer that uses the same secret for another purpose.
package struct PresharedKey: Hashable, Sendable {
    /// The PSK identity: 16 hexadecimal digits, which are not secret.
    package let name: String
    let key: [UInt8]

    /// - Parameter context: The purpose of the key. The same secret gives a different key for each context.
    package init(secret: [UInt8], context: String) throws(TLSConfigurationError) {
        key = try PresharedKey.derive(secret, "baton psk key", context, count: 32)
        name = hexadecimal(try PresharedKey.derive(secret, "baton psk name", "", count: 8))
    }

    private static func derive(
        _ secret: [UInt8], _ label: String, _ context: String, count: Int
    ) throws(TLSConfigurationError) -> [UInt8] {
        let salt = Array(label.utf8)
        let info = Array(context.utf8)
        var bytes = [UInt8](repeating: 0, count: count)
        guard
            baton_hkdf_sha256(secret, secret.count, salt, salt.count, info, info.count, &bytes, count) == 1
        else { throw TLSConfigurationError(description: "OpenSSL key derivation failed (\(takeTLSErrors()))") }
        return bytes
    }
}

/// The TLS contexts for one endpoint's pre-shared keys. As a client it offers the first key, and as a server it accepts
/// any. To change the keys, create a new context; open connections keep the old one.
///
/// Only TLS 1.3 with (EC)DHE (`psk_dhe_ke`) is used, so a leaked key cannot decrypt recorded traffic. Neither side has
/// a certificate, so a handshake succeeds only with a shared key.
// Sendable: never changed after `init`, and OpenSSL counts its references atomically.
package final class PresharedTLSContext: @unchecked Sendable {
    let server: OpaquePointer
    let client: OpaquePointer
    package let keyNames: [String]

    package init(_ keys: [PresharedKey]) throws(TLSConfigurationError) {
        guard !keys.isEmpty else { throw TLSConfigurationError(description: "no pre-shared key is configured") }
        keyNames = keys.map(\.name)
        let held = RetainedKeys(keys)
        server = try PresharedTLSContext.make(TLS_server_method(), held)
        do {
            client = try PresharedTLSContext.make(TLS_client_method(), held)
        } catch {
            SSL_CTX_free(server)
            throw error
        }
        SSL_CTX_set_psk_find_session_callback(server, findServerKey)
        SSL_CTX_set_psk_use_session_callback(client, selectClientKey)
        // No authority is trusted, so a server that ignores the key and presents a certificate is rejected.
        SSL_CTX_set_verify(client, SSL_VERIFY_PEER, nil)
    }

    deinit {
        SSL_CTX_free(server)
        SSL_CTX_free(client)
    }

    private static func make(
        _ method: OpaquePointer?, _ held: RetainedKeys
    ) throws(TLSConfigurationError) -> OpaquePointer {
        ERR_clear_error()
        let context = try makeContext(method)
        // The context now holds a reference to the keys, which the free callback of `RetainedKeys.exDataIndex` releases.
        let reference = Unmanaged.passRetained(held)
        guard SSL_CTX_set_ex_data(context, RetainedKeys.exDataIndex, reference.toOpaque()) == 1 else {
            reference.release()
            SSL_CTX_free(context)
            throw TLSConfigurationError(description: "OpenSSL: \(takeTLSErrors())")
        }
        guard baton_context_prepare_preshared(context) == 1 else {
            SSL_CTX_free(context)
            throw TLSConfigurationError(description: "OpenSSL: \(takeTLSErrors())")
        }
        return context
    }
}

/// The keys in the form that OpenSSL's callbacks use. The `SSL_CTX` retains them for as long as any of its connections exists,
/// because the key name that a client offers must stay valid throughout the handshake.
private final class RetainedKeys {
    struct RetainedKey {
        let name: UnsafeMutableBufferPointer<UInt8>
        let key: [UInt8]
        var nameText: String { String(decoding: name, as: UTF8.self) }
    }

    /// The `ex_data` index under which a context stores its keys.
    static let exDataIndex = CRYPTO_get_ex_new_index(
        CRYPTO_EX_INDEX_SSL_CTX, 0, nil, nil, nil,
        { _, held, _, _, _, _ in if let held { Unmanaged<RetainedKeys>.fromOpaque(held).release() } })

    let keys: [RetainedKey]

    init(_ keys: [PresharedKey]) {
        self.keys = keys.map { key in
            let name = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: key.name.utf8.count)
            _ = name.initialize(from: key.name.utf8)
            return RetainedKey(name: name, key: key.key)
        }
    }

    deinit { for key in keys { key.name.deallocate() } }

    static func of(_ ssl: OpaquePointer) -> RetainedKeys? {
        SSL_CTX_get_ex_data(SSL_get_SSL_CTX(ssl), exDataIndex).map {
            Unmanaged<RetainedKeys>.fromOpaque($0).takeUnretainedValue()
        }
    }
}

/// Wraps a key in an `SSL_SESSION`, which is how OpenSSL represents a pre-shared key.
private func makeSession(_ ssl: OpaquePointer, _ key: [UInt8]) -> OpaquePointer? {
    guard let session = SSL_SESSION_new() else { return nil }
    let suite: [UInt8] = [0x13, 0x01]  // TLS_AES_128_GCM_SHA256; a PSK is bound to one hash function
    guard SSL_SESSION_set1_master_key(session, key, key.count) == 1,
        let cipher = SSL_CIPHER_find(ssl, suite), SSL_SESSION_set_cipher(session, cipher) == 1,
        SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION) == 1
    else {
        SSL_SESSION_free(session)
        return nil
    }
    return session
}

/// OpenSSL's callback on the client, which selects the key to offer.
private func selectClientKey(
    _ ssl: OpaquePointer?, _ hash: OpaquePointer?, _ name: UnsafeMutablePointer<UnsafePointer<UInt8>?>?,
    _ nameSize: UnsafeMutablePointer<Int>?, _ session: UnsafeMutablePointer<OpaquePointer?>?
) -> Int32 {
    guard let ssl, let name, let nameSize, let session, let first = RetainedKeys.of(ssl)?.keys.first,
        let made = makeSession(ssl, first.key)
    else { return 0 }
    name.pointee = UnsafePointer(first.name.baseAddress)
    nameSize.pointee = first.name.count
    TLSStream.of(ssl)?.presharedKeyName = first.nameText
    session.pointee = made
    return 1
}

/// OpenSSL's callback on the server, which finds the key for an offered name. An unknown name is not an error here: the
/// handshake then fails for lack of a certificate, with an alert that the client recognises.
private func findServerKey(
    _ ssl: OpaquePointer?, _ name: UnsafePointer<UInt8>?, _ size: Int, _ session: UnsafeMutablePointer<OpaquePointer?>?
) -> Int32 {
    guard let ssl, let session else { return 0 }
    session.pointee = nil
    let offered = UnsafeBufferPointer(start: name, count: size)
    guard let found = RetainedKeys.of(ssl)?.keys.first(where: { $0.name.elementsEqual(offered) }) else { return 1 }
    session.pointee = makeSession(ssl, found.key)
    TLSStream.of(ssl)?.presharedKeyName = found.nameText
    return session.pointee == nil ? 0 : 1
}
