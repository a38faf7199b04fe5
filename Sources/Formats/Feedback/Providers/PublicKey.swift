internal import CCrypto
internal import SMTP

/// A public key that verifies signatures: that of an SNS certificate, or SendGrid's verification key.
// Sendable: using an OpenSSL key does not change it, and its reference count is atomic.
package final class PublicKey: @unchecked Sendable {
    enum Digest { case sha1, sha256 }

    private let key: OpaquePointer

    private init(_ key: OpaquePointer) { self.key = key }

    deinit { EVP_PKEY_free(key) }

    /// The key of the first certificate in a PEM text; nil if there is none.
    package static func fromCertificate(pem: [UInt8]) -> PublicKey? {
        defer { ERR_clear_error() }
        guard let memory = BIO_new_mem_buf(pem, Int32(clamping: pem.count)) else { return nil }
        defer { BIO_free(memory) }
        guard let certificate = PEM_read_bio_X509(memory, nil, nil, nil) else { return nil }
        defer { X509_free(certificate) }
        return X509_get_pubkey(certificate).map { PublicKey($0) }
    }

    /// Parses a public key in PEM, or in base64-encoded DER; nil if it is neither.
    package static func publicKey(text: [UInt8]) -> PublicKey? {
        defer { ERR_clear_error() }
        if String(decoding: text.prefix(4096), as: UTF8.self).contains("-----BEGIN") {
            guard let memory = BIO_new_mem_buf(text, Int32(clamping: text.count)) else { return nil }
            defer { BIO_free(memory) }
            return PEM_read_bio_PUBKEY(memory, nil, nil, nil).map { PublicKey($0) }
        }
        guard let der = Base64.decode(text.filter { $0 > 0x20 }) else { return nil }
        return der.withUnsafeBufferPointer { bytes in
            var position = bytes.baseAddress
            return d2i_PUBKEY(nil, &position, bytes.count).map { PublicKey($0) }
        }
    }

    func verifies(_ signature: [UInt8], of message: [UInt8], _ digest: Digest) -> Bool {
        defer { ERR_clear_error() }
        guard let context = EVP_MD_CTX_new() else { return false }
        defer { EVP_MD_CTX_free(context) }
        let algorithm = digest == .sha1 ? EVP_sha1() : EVP_sha256()
        guard EVP_DigestVerifyInit(context, nil, algorithm, nil, key) == 1 else { return false }
        return EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
    }
}
