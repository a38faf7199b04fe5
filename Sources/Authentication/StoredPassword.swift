internal import CCrypto
internal import CSASL
internal import FoundationEssentials
internal import Primitives

/// What is kept of a user's password: enough to check it, and to take part in SCRAM, but not the password (RFC 5802 §3).
///
/// As text it is `SCRAM-SHA-256$iterations:salt$storedKey:serverKey` (RFC 5803 §2).
package struct StoredPassword: Hashable, Sendable {
    /// RFC 7677 §4 wants 4096 at least. More slow down whoever guesses with a stolen file, and every login.
    package static let iterations = 4096...1_000_000
    /// For new ones: about 10 ms of a processor.
    package static let usualIterations = 15_000
    /// In bytes, of UTF-8.
    package static let maximumPassword = 1024
    private static let scheme = "SCRAM-SHA-256"
    static let keySize = 32

    package var iterations: Int
    package var salt: [UInt8]
    var storedKey: [UInt8]
    var serverKey: [UInt8]

    init(iterations: Int, salt: [UInt8], storedKey: [UInt8], serverKey: [UInt8]) {
        self.iterations = iterations
        self.salt = salt
        self.storedKey = storedKey
        self.serverKey = serverKey
    }

    /// Of a new password; nil for one that is empty, too long, or holds what no keyboard types (RFC 4013).
    ///
    /// - Parameter salt: New chance each time, 16 bytes.
    package init?(_ password: String, salt: [UInt8], iterations: Int = usualIterations) {
        guard let keys = Keys(password, salt: salt, iterations: iterations) else { return nil }
        self.init(iterations: iterations, salt: salt, storedKey: keys.stored, serverKey: keys.server)
    }

    /// Nil for text in any other form.
    package init?(text: String) {
        let parts = text.split(separator: "$", omittingEmptySubsequences: false)
        guard parts.count == 3, parts[0] == StoredPassword.scheme else { return nil }
        let first = parts[1].split(separator: ":", omittingEmptySubsequences: false)
        let second = parts[2].split(separator: ":", omittingEmptySubsequences: false)
        guard first.count == 2, second.count == 2, let iterations = Int(first[0]),
            StoredPassword.iterations.contains(iterations), let salt = Data(base64Encoded: String(first[1])),
            (8...64).contains(salt.count), let stored = Data(base64Encoded: String(second[0])),
            stored.count == StoredPassword.keySize, let server = Data(base64Encoded: String(second[1])),
            server.count == StoredPassword.keySize
        else { return nil }
        self.init(
            iterations: iterations, salt: Array(salt), storedKey: Array(stored), serverKey: Array(server))
    }

    package var text: String {
        func base64(_ bytes: [UInt8]) -> String { Data(bytes).base64EncodedString() }
        return "\(StoredPassword.scheme)$\(iterations):\(base64(salt))$\(base64(storedKey)):\(base64(serverKey))"
    }

    /// Takes as long for a wrong password as for the right one.
    package func matches(_ password: String) -> Bool {
        guard let keys = Keys(password, salt: salt, iterations: iterations) else { return false }
        return constantTimeEqual(keys.stored, storedKey)
    }

    /// What SCRAM makes of a password (RFC 5802 §3): the slow part by OpenSSL, which is twice as fast, the rest by GNU SASL.
    private struct Keys {
        var stored = [UInt8](repeating: 0, count: keySize)
        var server = [UInt8](repeating: 0, count: keySize)

        init?(_ password: String, salt: [UInt8], iterations: Int) {
            guard !password.isEmpty, password.utf8.count <= maximumPassword, !password.utf8.contains(0) else {
                return nil
            }
            var prepared: UnsafeMutablePointer<CChar>?
            guard gsasl_saslprep(password, Gsasl_saslprep_flags(0), &prepared, nil) == 0, let prepared else {
                return nil
            }
            defer { gsasl_free(prepared) }
            var salted = [UInt8](repeating: 0, count: keySize)
            guard
                PKCS5_PBKDF2_HMAC(
                    prepared, -1, salt, Int32(salt.count), Int32(clamping: iterations), EVP_sha256(), Int32(keySize),
                    &salted) == 1
            else { return nil }
            var client = [CChar](repeating: 0, count: keySize)
            let result = salted.withUnsafeBytes { salted in
                stored.withUnsafeMutableBytes { stored in
                    server.withUnsafeMutableBytes { server in
                        gsasl_scram_secrets_from_salted_password(
                            GSASL_HASH_SHA256, salted.baseAddress?.assumingMemoryBound(to: CChar.self), &client,
                            server.baseAddress?.assumingMemoryBound(to: CChar.self),
                            stored.baseAddress?.assumingMemoryBound(to: CChar.self))
                    }
                }
            }
            guard result == 0 else { return nil }
        }
    }
}

/// What stands for the password of a user that there is not, so that nobody learns whether there is one: the same salt
/// each time and on every node, and a key that no password has.
package struct Decoy: Hashable, Sendable {
    private let secret: [UInt8]
    private let iterations: Int

    /// - Parameters:
    ///   - secret: The same on all nodes, and for as long as can be.
    ///   - iterations: Those that most users have.
    package init(secret: [UInt8], iterations: Int = StoredPassword.usualIterations) {
        self.secret = secret
        self.iterations = iterations
    }

    package func password(of user: String) -> StoredPassword {
        // HKDF (RFC 5869) makes as many bytes as are asked for.
        let purpose = Array("baton decoy".utf8)
        let user = Array(user.utf8)
        var bytes = [UInt8](repeating: 0, count: 16 + 2 * StoredPassword.keySize)
        let result = baton_hkdf_sha256(
            secret, secret.count, purpose, purpose.count, user, user.count, &bytes, bytes.count)
        precondition(result == 1, "libcrypto has no HKDF")
        return StoredPassword(
            iterations: iterations, salt: Array(bytes[..<16]), storedKey: Array(bytes[16..<48]),
            serverKey: Array(bytes[48...]))
    }
}
