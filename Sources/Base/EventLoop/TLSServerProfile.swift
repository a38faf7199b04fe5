internal import CTLS

/// The protocol versions and cipher suites that a server accepts. The TLS 1.3 suites are always OpenSSL's defaults.
package enum TLSServerProfile: Hashable, Sendable {
    /// TLS 1.2 or later, with forward secrecy.
    case strict
    /// Adds SHA-1 MACs and RSA key exchange, for printers and other old devices.
    case compatible(minimum: Version)

    package enum Version: String, Hashable, Sendable, CaseIterable { case tls10 = "1.0", tls11 = "1.1", tls12 = "1.2" }

    /// Omits finite-field Diffie-Hellman, which costs the server far more than the client (CVE-2002-20001).
    private static let forwardSecretSuites = "ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:!aNULL"

    /// Returns false if OpenSSL rejects the settings.
    func apply(to context: TLSContext) -> Bool {
        guard case .compatible(let minimum) = self else {
            return SSL_CTX_set_cipher_list(context.pointer, Self.forwardSecretSuites + ":!SHA1") == 1
        }
        let version =
            switch minimum {
            case .tls10: TLS1_VERSION
            case .tls11: TLS1_1_VERSION
            case .tls12: TLS1_2_VERSION
            }
        return SSL_CTX_set_cipher_list(context.pointer, Self.forwardSecretSuites + ":kRSA+AESGCM:kRSA+AES") == 1
            && baton_context_accept_old_clients(context.pointer, version) == 1
    }
}
