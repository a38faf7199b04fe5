internal import Primitives

/// A cache of recently verified passwords. It saves 10 ms of hashing per login, for clients that log in for each message. It holds
/// keyed hashes, and the key exists only in memory.
package struct VerifiedPasswordCache: Sendable {
    private struct CacheEntry: Sendable {
        var stored: StoredPassword
        var digest: [UInt8]
    }

    private let key: [UInt8]
    /// The last verified password of each user, by user name.
    private var entriesByUser: [String: CacheEntry] = [:]

    /// - Parameter key: 32 random bytes.
    package init(key: [UInt8]) { self.key = key }

    /// Whether this password was verified recently. False does not mean that it is wrong.
    package func contains(_ password: String, of user: String, stored: StoredPassword) -> Bool {
        guard let proof = entriesByUser[user], proof.stored == stored else { return false }
        return constantTimeEqual(digest(password, user), proof.digest)
    }

    package mutating func add(_ password: String, of user: String, stored: StoredPassword) {
        entriesByUser[user] = CacheEntry(stored: stored, digest: digest(password, user))
    }

    package mutating func removeAll() { entriesByUser = [:] }

    private func digest(_ password: String, _ user: String) -> [UInt8] {
        // The zero byte is an unambiguous separator, because user names cannot contain one.
        hmacSHA256(key: key, Array(user.utf8) + [0] + Array(password.utf8))
    }
}
