internal import CTLS
internal import Glibc

/// The parameters that a TLS handshake negotiated, for the `Received` field and the log.
package struct TLSInfo: Hashable, Sendable {
    /// For example `TLSv1.3`.
    package let protocolVersion: String
    /// For example `TLS_AES_256_GCM_SHA384`.
    package let cipher: String
    /// The server name that the client sent (SNI). It is set on both the client and the server.
    package let serverName: String?
    /// Whether this side required verification of the peer's certificate, and it succeeded.
    package let verified: Bool
    package let resumed: Bool
    /// Nil if the peer presented no certificate.
    package let peerCertificate: TLSCertificate?
}

/// A certificate, key or CA file that OpenSSL rejects, described for the operator.
package struct TLSConfigurationError: Error, Hashable, Sendable, CustomStringConvertible {
    package let description: String
}

/// The paths of two PEM files: a certificate followed by its chain, and its private key.
package struct CertificateFiles: Hashable, Sendable {
    package var certificate: String
    package var key: String

    package init(certificate: String, key: String) {
        self.certificate = certificate
        self.key = key
    }
}

/// Owns an OpenSSL `SSL_CTX`: the settings that a group of connections share.
// Sendable: never changed once it is in use, and OpenSSL counts its references atomically.
final class TLSContext: @unchecked Sendable {
    let pointer: OpaquePointer

    init(_ method: OpaquePointer?) throws(TLSConfigurationError) { pointer = try makeContext(method) }

    deinit { SSL_CTX_free(pointer) }

    /// Loads the certificate and key that this context presents, and returns the certificate's properties.
    func loadCertificate(_ files: CertificateFiles) throws(TLSConfigurationError) -> LoadedCertificate {
        let version = files.changeStamp
        ERR_clear_error()
        guard SSL_CTX_use_certificate_chain_file(pointer, files.certificate) == 1 else {
            throw TLSConfigurationError(
                description: "\(files.certificate): no usable certificate (\(takeTLSErrors()))")
        }
        guard SSL_CTX_use_PrivateKey_file(pointer, files.key, SSL_FILETYPE_PEM) == 1 else {
            throw TLSConfigurationError(
                description: "\(files.key): no usable private key for \(files.certificate) (\(takeTLSErrors()))")
        }
        guard SSL_CTX_check_private_key(pointer) == 1 else {
            throw TLSConfigurationError(
                description: "\(files.key): the key does not match \(files.certificate) (\(takeTLSErrors()))")
        }
        guard let certificate = SSL_CTX_get0_certificate(pointer) else {
            throw TLSConfigurationError(description: "\(files.certificate): no certificate (\(takeTLSErrors()))")
        }
        return LoadedCertificate(files: files, changeStamp: version, certificate: TLSCertificate(certificate))
    }
}

func makeContext(_ method: OpaquePointer?) throws(TLSConfigurationError) -> OpaquePointer {
    guard let pointer = SSL_CTX_new(method), baton_context_prepare(pointer) == 1 else {
        throw TLSConfigurationError(description: "OpenSSL: \(takeTLSErrors())")
    }
    return pointer
}

/// Empties OpenSSL's error queue, and returns its messages as one text.
func takeTLSErrors() -> String {
    var texts: [String] = []
    while true {
        let code = ERR_get_error()
        if code == 0 { break }
        if let reason = ERR_reason_error_string(code) {
            texts.append(String(cString: reason))
        } else if ERR_GET_LIB(code) == 2 {
            texts.append(textOfError(Int32(code & 0x7FFF_FFFF)))  // ERR_LIB_SYS carries errno
        }
    }
    var seen: Set<String> = []
    let distinct = texts.filter { seen.insert($0).inserted && $0 != "system lib" && $0 != "BIO lib" }
    return distinct.isEmpty ? "no reason given" : distinct.joined(separator: "; ")
}
