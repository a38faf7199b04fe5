internal import CTLS

extension Connection {
    /// What both ends of this TLS connection know and nobody else does, for a login that cannot be passed on (SCRAM's `-PLUS`):
    /// `tls-exporter` with TLS 1.3 (RFC 9266), `tls-unique` with 1.2 (RFC 5929 §3).
    ///
    /// On the server's side. Nil without TLS, and with a TLS 1.2 whose handshake an attacker could join to another one: without
    /// the extended master secret (RFC 7627).
    package func channelBinding() async throws(ConnectionError) -> (type: String, data: [UInt8])? {
        if let proxy {
            return try await proxy.run { socket throws(ConnectionError) in try await socket.channelBinding() }
        }
        guard let ssl = stream?.ssl, SSL_is_init_finished(ssl) == 1 else { return nil }
        if SSL_version(ssl) >= TLS1_3_VERSION {
            let label = "EXPORTER-Channel-Binding"
            var bytes = [UInt8](repeating: 0, count: 32)
            let result = SSL_export_keying_material(ssl, &bytes, bytes.count, label, label.utf8.count, nil, 0, 0)
            return result == 1 ? ("tls-exporter", bytes) : nil
        }
        guard baton_has_extended_master_secret(ssl) == 1 else { return nil }
        var bytes = [UInt8](repeating: 0, count: 64)
        // The first Finished of the handshake: the client's, but the server's when a session is resumed.
        let count =
            SSL_session_reused(ssl) == 1
            ? SSL_get_finished(ssl, &bytes, bytes.count) : SSL_get_peer_finished(ssl, &bytes, bytes.count)
        return count > 0 && count <= bytes.count ? ("tls-unique", Array(bytes[..<count])) : nil
    }
}
