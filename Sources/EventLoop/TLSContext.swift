internal import CTLS
internal import Glibc

/// What the handshake agreed on, for `Received` and the log.
package struct TLSInfo: Hashable, Sendable {
    /// `TLSv1.3`
    package let protocolVersion: String
    /// `TLS_AES_256_GCM_SHA384`
    package let cipher: String
    package let bits: Int
    /// The name that the client asked for (SNI), on both sides.
    package let serverName: String?
    /// Whether the peer proved who it is, as this side asked it to.
    package let verified: Bool
    /// Whether an earlier session went on, which saves both sides the signatures.
    package let resumed: Bool
    /// Nil when the peer showed none.
    package let peerCertificate: TLSCertificate?
}

/// A certificate, key or CA file that OpenSSL does not take; worded for the person who configured it.
package struct TLSConfigurationError: Error, Hashable, Sendable, CustomStringConvertible {
    package let description: String
}

/// A certificate with its chain behind it, and its private key; both are PEM.
package struct CertificateFiles: Hashable, Sendable {
    package var certificate: String
    package var key: String

    package init(certificate: String, key: String) {
        self.certificate = certificate
        self.key = key
    }
}

/// What connections of one kind have in common, as OpenSSL holds it.
// Sendable: never changed once it is in use, and OpenSSL counts its references atomically.
final class TLSContext: @unchecked Sendable {
    let pointer: OpaquePointer

    init(_ method: OpaquePointer?) throws(TLSConfigurationError) { pointer = try makeContext(method) }

    deinit { SSL_CTX_free(pointer) }

    /// Shows this certificate from now on, and returns what it says.
    func use(_ files: CertificateFiles) throws(TLSConfigurationError) -> TLSCertificate {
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
        return TLSCertificate(certificate)
    }
}

func makeContext(_ method: OpaquePointer?) throws(TLSConfigurationError) -> OpaquePointer {
    guard let pointer = SSL_CTX_new(method), baton_context_prepare(pointer) == 1 else {
        throw TLSConfigurationError(description: "OpenSSL: \(takeTLSErrors())")
    }
    return pointer
}

/// What OpenSSL has to say about the failure, and forgets by this.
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
