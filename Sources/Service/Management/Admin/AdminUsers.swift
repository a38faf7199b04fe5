package import HTTP
package import Primitives
internal import Synchronization

/// The users of the admin API over TCP, each with a token.
///
/// A reload applies to open connections too.
package final class AdminUsers: Sendable {
    package struct User: Sendable {
        package var name: String
        package var role: AdminRole
        package var token: Sensitive<[UInt8]>
    }

    private let users: Mutex<[User]>

    package init(_ users: [User]) { self.users = Mutex(users) }

    package func replace(by new: [User]) { users.withLock { $0 = new } }

    /// Compares hashes in constant time, so timing reveals neither a token's bytes nor its length. Users who share a
    /// token get the lowest of their roles.
    func user(with token: [UInt8]) -> User? {
        guard !token.isEmpty else { return nil }
        let hash = SHA256.hash(token)
        return users.withLock {
            $0.filter { constantTimeEqual(SHA256.hash($0.token.revealed), hash) }.min { $0.role < $1.role }
        }
    }
}
