internal import CCrypto
internal import CSASL
internal import FoundationEssentials
internal import Primitives

/// A salted password hash, which can verify a password and serve for SCRAM but does not reveal the password (RFC 5802
/// §3).
///
/// As text it is `SCRAM-SHA-256$iterations:salt$storedKey:serverKey` (RFC 5803 §2).
package struct StoredPassword: Hashable, Sendable {
    /// The accepted iteration counts. RFC 7677 §4 asks for at least 4096. Higher counts slow down offline guessing, but also every
    /// login.
    package static let allowedIterations = 4096...1_000_000
    /// The iteration count for new passwords, which takes about 10 ms of CPU time.
    package static let defaultIterations = 15_000
    /// The longest password, in bytes of UTF-8.
    package static let maximumPasswordBytes = 1024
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

    /// Hashes a new password. Returns nil if it is empty, too long, or has characters that SASLprep prohibits (RFC
    /// 4013).
    ///
    /// - Parameter salt: 16 fresh random bytes.
    package init?(_ password: String, salt: [UInt8], iterations: Int = defaultIterations) {
        guard let keys = Keys(password, salt: salt, iterations: iterations) else { return nil }
        self.init(iterations: iterations, salt: salt, storedKey: keys.stored, serverKey: keys.server)
    }

    /// Parses the text form; nil if it is malformed.
    package init?(text: String) {
        let parts = text.split(separator: "$", omittingEmptySubsequences: false)
        guard parts.count == 3, parts[0] == StoredPassword.scheme else { return nil }
        let first = parts[1].split(separator: ":", omittingEmptySubsequences: false)
        let second = parts[2].split(separator: ":", omittingEmptySubsequences: false)
        guard first.count == 2, second.count == 2, let iterations = Int(first[0]),
            StoredPassword.allowedIterations.contains(iterations), let salt = Data(base64Encoded: String(first[1])),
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

    /// Returns the candidate that matches the password. The password is hashed only once, so all candidates must use `self.salt`.
    /// The time taken does not reveal whether it is correct.
    package func match(_ password: String, among candidates: [StoredPassword]) -> StoredPassword? {
        guard let keys = Keys(password, salt: salt, iterations: iterations) else { return nil }
        return candidates.first { constantTimeEqual(keys.stored, $0.storedKey) }
    }

    /// Derives the SCRAM keys (RFC 5802 §3). PBKDF2 uses OpenSSL, which is twice as fast; the other steps use GNU SASL.
    private struct Keys {
        var stored = [UInt8](repeating: 0, count: keySize)
        var server = [UInt8](repeating: 0, count: keySize)

        init?(_ password: String, salt: [UInt8], iterations: Int) {
            guard !password.isEmpty, password.utf8.count <= maximumPasswordBytes, !password.utf8.contains(0) else {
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

/// Makes fake stored passwords for unknown users, so that a login attempt does not reveal whether a user exists. A user name always
/// gets the same salt, on every node, and its keys match no password.
package struct DecoyPasswordGenerator: Hashable, Sendable {
    private let secret: [UInt8]
    private let iterations: Int

    /// - Parameters:
    ///   - secret: Must be the same on all nodes, and should change as rarely as possible.
    ///   - iterations: The iteration count that most real users have.
    package init(secret: [UInt8], iterations: Int = StoredPassword.defaultIterations) {
        self.secret = secret
        self.iterations = iterations
    }

    package func password(of user: String) -> StoredPassword {
        // Derive the salt and both keys from the user name with HKDF (RFC 5869).
        let purpose = Array("baton decoy".utf8)
        // Some versions of OpenSSL fail on more than 1 KiB of context. No real user has a name that long.
        let user = Array(user.utf8.prefix(1024))
        var bytes = [UInt8](repeating: 0, count: 16 + 2 * StoredPassword.keySize)
        let result = baton_hkdf_sha256(
            secret, secret.count, purpose, purpose.count, user, user.count, &bytes, bytes.count)
        precondition(result == 1, "libcrypto has no HKDF")
        return StoredPassword(
            iterations: iterations, salt: Array(bytes[..<16]), storedKey: Array(bytes[16..<48]),
            serverKey: Array(bytes[48...]))
    }
}
