internal import CTLS

extension Connection {
    /// The server's channel binding data, which ties a SCRAM `-PLUS` login to this TLS connection so that it cannot be
    /// relayed: `tls-exporter` with TLS 1.3 (RFC 9266), and `tls-unique` with TLS 1.2 (RFC 5929 §3).
    ///
    /// Nil without TLS, and for TLS 1.2 without the extended master secret (RFC 7627), where an attacker could give two
    /// connections the same binding.
    package func channelBinding() async throws(ConnectionError) -> (type: String, data: [UInt8])? {
        if let proxy {
            return try await proxy.run { socket throws(ConnectionError) in try await socket.channelBinding() }
        }
        guard let ssl = tlsStream?.ssl, SSL_is_init_finished(ssl) == 1 else { return nil }
        if SSL_version(ssl) >= TLS1_3_VERSION {
            let label = "EXPORTER-Channel-Binding"
            var bytes = [UInt8](repeating: 0, count: 32)
            let result = SSL_export_keying_material(ssl, &bytes, bytes.count, label, label.utf8.count, nil, 0, 0)
            return result == 1 ? ("tls-exporter", bytes) : nil
        }
        guard baton_has_extended_master_secret(ssl) == 1 else { return nil }
        var bytes = [UInt8](repeating: 0, count: 64)
        // `tls-unique` is the handshake's first Finished message: the client's, or the server's in a resumed session.
        let count =
            SSL_session_reused(ssl) == 1
            ? SSL_get_finished(ssl, &bytes, bytes.count) : SSL_get_peer_finished(ssl, &bytes, bytes.count)
        return count > 0 && count <= bytes.count ? ("tls-unique", Array(bytes[..<count])) : nil
    }
}
