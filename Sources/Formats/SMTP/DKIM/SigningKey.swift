internal import CCrypto
internal import Primitives

/// A private key that signs mail, held by OpenSSL: RSA (RFC 6376) or Ed25519 (RFC 8463).
// Sendable: OpenSSL's keys are not changed by their use, and it counts references atomically.
package final class SigningKey: @unchecked Sendable {
    package enum Kind: String, Hashable, Sendable, CaseIterable {
        case rsa, ed25519

        /// The tag `a=` of a signature.
        var algorithm: StaticString { self == .rsa ? "rsa-sha256" : "ed25519-sha256" }
    }

    /// Why a file is not a usable signing key. The description continues a sentence that starts with the file's name.
    package struct InvalidKeyError: Error, Hashable, Sendable, CustomStringConvertible {
        package var description: String
    }

    /// The RSA key sizes that verifiers must support. They reject shorter keys (RFC 8301 §3.2).
    package static let supportedRSAKeySizes = 1024...4096

    package let kind: Kind
    package let bits: Int
    /// The decoded `p=` tag of the key's DNS record.
    package let publicKey: [UInt8]
    private let key: OpaquePointer

    /// - Parameter pem: A private key in PEM, as written by `baton dkim keygen`, `openssl genpkey` or `opendkim-genkey`.
    package convenience init(pem: [UInt8]) throws(InvalidKeyError) {
        defer { ERR_clear_error() }
        guard let memory = BIO_new_mem_buf(pem, Int32(clamping: pem.count)) else {
            throw InvalidKeyError(description: "cannot be read: out of memory")
        }
        defer { BIO_free(memory) }
        // Pass an empty password, so that an encrypted key fails instead of making OpenSSL prompt on the terminal.
        var password: [CChar] = [0]
        guard let key = PEM_read_bio_PrivateKey(memory, nil, nil, &password) else {
            let isLocked = String(decoding: pem, as: UTF8.self).contains("ENCRYPTED")
            throw InvalidKeyError(
                description: isLocked
                    ? "is encrypted: expected a key without a password, readable by this user only"
                    : "contains no private key: expected PEM, as written by baton dkim keygen")
        }
        try self.init(key)
    }

    /// Takes ownership of `key`.
    private init(_ key: OpaquePointer) throws(InvalidKeyError) {
        self.key = key
        bits = Int(EVP_PKEY_get_bits(key))
        switch EVP_PKEY_get_base_id(key) {
        case EVP_PKEY_RSA: kind = .rsa
        case EVP_PKEY_ED25519: kind = .ed25519
        default:
            kind = .rsa
            publicKey = []
            let name = EVP_PKEY_get0_type_name(key).map { String(cString: $0) } ?? "unknown"
            throw InvalidKeyError(description: "is a key of type \(name): expected RSA or Ed25519")
        }
        publicKey = SigningKey.publicKey(of: key, kind)
        if kind == .rsa {
            guard bits >= SigningKey.supportedRSAKeySizes.lowerBound else {
                throw InvalidKeyError(
                    description: "is an RSA key of \(bits) bits, which receivers reject: expected 2048")
            }
            guard bits <= SigningKey.supportedRSAKeySizes.upperBound else {
                throw InvalidKeyError(
                    description: "is an RSA key of \(bits) bits, which receivers need not support: expected 2048")
            }
        }
        let probe = Array("baton".utf8)
        guard let signature = sign(probe), verifies(signature, of: probe) else {
            throw InvalidKeyError(description: "is damaged: its public key does not verify its signatures")
        }
    }

    deinit { EVP_PKEY_free(key) }

    /// Generates a key; nil if OpenSSL fails.
    package static func generate(_ kind: Kind, bits: Int = 2048) -> SigningKey? {
        defer { ERR_clear_error() }
        let key = kind == .rsa ? baton_rsa_keygen(UInt32(bits)) : baton_ed25519_keygen()
        return key.flatMap { try? SigningKey($0) }
    }

    package var pem: [UInt8] {
        guard let memory = BIO_new(BIO_s_mem()) else { return [] }
        defer { BIO_free(memory) }
        guard PEM_write_bio_PKCS8PrivateKey(memory, key, nil, nil, 0, nil, nil) == 1 else { return [] }
        var text = [UInt8](repeating: 0, count: 16 << 10)
        let count = BIO_read(memory, &text, Int32(text.count))
        return Array(text.prefix(max(0, Int(count))))
    }

    /// RSA signs the input with SHA-256 (RFC 6376 §3.3); Ed25519 signs the input's SHA-256 hash (RFC 8463 §3). Both are
    /// deterministic. Takes about 0.25 ms with 2048-bit RSA, and 0.04 ms with Ed25519.
    func sign(_ input: [UInt8]) -> [UInt8]? {
        defer { ERR_clear_error() }
        guard let context = EVP_MD_CTX_new() else { return nil }
        defer { EVP_MD_CTX_free(context) }
        let message = kind == .rsa ? input : Primitives.SHA256.hash(input)
        var signature = [UInt8](repeating: 0, count: Int(EVP_PKEY_get_size(key)))
        var count = signature.count
        guard EVP_DigestSignInit(context, nil, kind == .rsa ? EVP_sha256() : nil, nil, key) == 1,
            EVP_DigestSign(context, &signature, &count, message, message.count) == 1
        else { return nil }
        return Array(signature.prefix(count))
    }

    private func verifies(_ signature: [UInt8], of input: [UInt8]) -> Bool {
        defer { ERR_clear_error() }
        guard let context = EVP_MD_CTX_new() else { return false }
        defer { EVP_MD_CTX_free(context) }
        let message = kind == .rsa ? input : Primitives.SHA256.hash(input)
        guard EVP_DigestVerifyInit(context, nil, kind == .rsa ? EVP_sha256() : nil, nil, key) == 1 else { return false }
        return EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
    }

    /// The public key: for RSA the whole `SubjectPublicKeyInfo`, as is customary; for Ed25519 the raw 32 bytes (RFC 8463 §4).
    private static func publicKey(of key: OpaquePointer, _ kind: Kind) -> [UInt8] {
        if kind == .ed25519 {
            var bytes = [UInt8](repeating: 0, count: 32)
            var count = bytes.count
            return EVP_PKEY_get_raw_public_key(key, &bytes, &count) == 1 ? bytes : []
        }
        var bytes = [UInt8](repeating: 0, count: max(0, Int(i2d_PUBKEY(key, nil))))
        let count = bytes.withUnsafeMutableBufferPointer { room in
            var position = room.baseAddress
            return i2d_PUBKEY(key, &position)
        }
        return count > 0 ? bytes : []
    }
}

extension SigningKey: Hashable {
    package static func == (a: SigningKey, b: SigningKey) -> Bool { a.publicKey == b.publicKey }
    package func hash(into hasher: inout Hasher) { hasher.combine(publicKey) }
}
