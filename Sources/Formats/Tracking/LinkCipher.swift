internal import CCrypto

/// OpenSSL's AES-SIV (RFC 5297) with one key.
///
/// A context works only once, and setting its key costs several times as much as encrypting a link. So each link is encrypted with
/// a copy of a context that has the key already.
// Sendable: after `init`, the context is only copied, which does not change it.
final class LinkCipher: @unchecked Sendable {
    static let keySize = 32
    static let tagSize = 16
    /// Safe to share: a fetched cipher is immutable, and this one is never freed.
    private nonisolated(unsafe) static let algorithm = EVP_CIPHER_fetch(nil, "AES-128-SIV", nil)

    private let key: [UInt8]
    private let keyedContext = EVP_CIPHER_CTX_new()
    private let isKeyed: Bool

    init(key: [UInt8]) {
        self.key = key
        isKeyed = EVP_EncryptInit_ex2(keyedContext, Self.algorithm, key, nil, nil) == 1
        ERR_clear_error()
    }

    deinit { EVP_CIPHER_CTX_free(keyedContext) }

    /// The tag and the ciphertext; nil if OpenSSL lacks the algorithm.
    func encrypt(_ text: [UInt8]) -> [UInt8]? {
        withNewContext { context in
            var tag = [UInt8](repeating: 0, count: Self.tagSize)
            guard isKeyed, EVP_CIPHER_CTX_copy(context, keyedContext) == 1, let output = transform(text, with: context),
                EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, Int32(Self.tagSize), &tag) == 1
            else { return nil }
            return tag + output
        }
    }

    /// Nil unless the tag matches.
    func decrypt(_ sealed: ArraySlice<UInt8>) -> [UInt8]? {
        withNewContext { context in
            var tag = Array(sealed.prefix(Self.tagSize))
            guard EVP_DecryptInit_ex2(context, Self.algorithm, key, nil, nil) == 1,
                EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, Int32(tag.count), &tag) == 1
            else { return nil }
            return transform(Array(sealed.dropFirst(Self.tagSize)), with: context)
        }
    }

    private func withNewContext(_ work: (OpaquePointer?) -> [UInt8]?) -> [UInt8]? {
        let context = EVP_CIPHER_CTX_new()
        defer { EVP_CIPHER_CTX_free(context) }
        let result = work(context)
        if result == nil { ERR_clear_error() }
        return result
    }

    private func transform(_ input: [UInt8], with context: OpaquePointer?) -> [UInt8]? {
        var (output, count) = ([UInt8](repeating: 0, count: input.count), Int32(0))
        // SIV has no padding, so the final call writes nothing.
        guard EVP_CipherUpdate(context, &output, &count, input, Int32(input.count)) == 1,
            EVP_CipherFinal_ex(context, &output, &count) == 1
        else { return nil }
        return output
    }
}
