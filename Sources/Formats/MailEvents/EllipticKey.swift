internal import CCrypto
internal import SMTP

/// An ECDSA P-256 key, which signs webhook requests in SendGrid's format.
final class EllipticKey {
    private let key: OpaquePointer

    private init(_ key: OpaquePointer) { self.key = key }

    /// Parses a private key in the format of `privateKeyBase64`.
    convenience init?(_ text: String) {
        // OpenSSL advances the pointer, but reads no more than `bytes.count`.
        let key = Base64.decode(Array(text.utf8))?.withUnsafeBufferPointer { bytes -> OpaquePointer? in
            var position = bytes.baseAddress
            return d2i_AutoPrivateKey(nil, &position, bytes.count)
        }
        guard let key else { return nil }
        self.init(key)
    }

    deinit { EVP_PKEY_free(key) }

    static func generate() -> EllipticKey? {
        let context = EVP_PKEY_CTX_new_from_name(nil, "EC", nil)
        defer { EVP_PKEY_CTX_free(context) }
        var key: OpaquePointer?
        guard EVP_PKEY_keygen_init(context) == 1, EVP_PKEY_CTX_set_group_name(context, "P-256") == 1,
            EVP_PKEY_generate(context, &key) == 1
        else { return nil }
        return key.map { EllipticKey($0) }
    }

    /// The private and the public key, as base64-encoded DER.
    var privateKeyBase64: String { base64DER { i2d_PrivateKey(key, $0) } }
    var publicKeyBase64: String { base64DER { i2d_PUBKEY(key, $0) } }

    /// The signature as base64-encoded DER; empty if OpenSSL fails.
    func signature(of message: [UInt8]) -> String {
        let context = EVP_MD_CTX_new()
        defer { EVP_MD_CTX_free(context) }
        var (signature, count) = ([UInt8](repeating: 0, count: 80), 80)
        guard EVP_DigestSignInit(context, nil, EVP_sha256(), nil, key) == 1,
            EVP_DigestSign(context, &signature, &count, message, message.count) == 1
        else { return "" }
        return String(decoding: Base64.encode(Array(signature.prefix(count))), as: UTF8.self)
    }

    private func base64DER(_ encode: (UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>?) -> Int32) -> String {
        // Without a buffer, OpenSSL returns the size that it needs.
        var bytes = [UInt8](repeating: 0, count: Int(max(0, encode(nil))))
        bytes.withUnsafeMutableBufferPointer { buffer in
            var position = buffer.baseAddress
            if !buffer.isEmpty { _ = encode(&position) }
        }
        return String(decoding: Base64.encode(bytes), as: UTF8.self)
    }
}
