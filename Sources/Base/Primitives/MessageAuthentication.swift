internal import CCrypto

/// HMAC-SHA-256 (RFC 2104).
package func hmacSHA256(key: [UInt8], _ message: [UInt8]) -> [UInt8] {
    var digest = [UInt8](repeating: 0, count: SHA256.digestSize)
    let result = HMAC(EVP_sha256(), key, Int32(key.count), message, message.count, &digest, nil)
    precondition(result != nil, "OpenSSL cannot compute an HMAC")
    return digest
}

/// Compares secrets in a time that depends only on their lengths.
package func constantTimeEqual(_ a: [UInt8], _ b: [UInt8]) -> Bool {
    a.count == b.count && CRYPTO_memcmp(a, b, a.count) == 0
}

/// HKDF with SHA-256 (RFC 5869); nil if OpenSSL fails.
package func derivedKey(_ secret: [UInt8], salt: String, info: String) -> [UInt8]? {
    let (salt, info) = (Array(salt.utf8), Array(info.utf8))
    var key = [UInt8](repeating: 0, count: SHA256.digestSize)
    guard baton_hkdf_sha256(secret, secret.count, salt, salt.count, info, info.count, &key, key.count) == 1 else {
        return nil
    }
    return key
}
