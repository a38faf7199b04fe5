internal import CCrypto

/// An incremental SHA-256 hash, computed by OpenSSL. Copies are independent.
package struct SHA256: Sendable {
    // Sendable: a shared context is copied before it is changed.
    private final class Context: @unchecked Sendable {
        let pointer: OpaquePointer

        init() {
            guard let pointer = EVP_MD_CTX_new(), EVP_DigestInit_ex(pointer, EVP_sha256(), nil) == 1 else {
                // This fails only if memory is exhausted or OpenSSL lacks SHA-256, and then TLS cannot work either.
                preconditionFailure("OpenSSL cannot start a SHA-256 hash")
            }
            self.pointer = pointer
        }

        init(copying other: Context) {
            guard let pointer = EVP_MD_CTX_new(), EVP_MD_CTX_copy_ex(pointer, other.pointer) == 1 else {
                preconditionFailure("OpenSSL cannot copy a SHA-256 hash")
            }
            self.pointer = pointer
        }

        deinit { EVP_MD_CTX_free(pointer) }
    }

    package static let digestSize = 32

    private var context = Context()

    package init() {}

    package static func hash(_ bytes: [UInt8]) -> [UInt8] {
        var hash = SHA256()
        bytes.withUnsafeBytes { hash.update($0) }
        return hash.finish()
    }

    package mutating func update(_ bytes: UnsafeRawBufferPointer) {
        if !isKnownUniquelyReferenced(&context) { context = Context(copying: context) }
        let result = EVP_DigestUpdate(context.pointer, bytes.baseAddress, bytes.count)
        precondition(result == 1, "OpenSSL cannot update a SHA-256 hash")
    }

    package consuming func finish() -> [UInt8] {
        if !isKnownUniquelyReferenced(&context) { context = Context(copying: context) }
        var digest = [UInt8](repeating: 0, count: SHA256.digestSize)
        let result = EVP_DigestFinal_ex(context.pointer, &digest, nil)
        precondition(result == 1, "OpenSSL cannot finish a SHA-256 hash")
        return digest
    }
}
