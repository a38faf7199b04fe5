internal import Primitives
package import Relay
internal import Synchronization

/// Who may ask over TCP, each by a token of his own.
///
/// A reload replaces them for the connections that are open, too.
package final class AdminUsers: Sendable {
    package struct User: Sendable {
        package var name: String
        package var role: Configuration.Admin.Role
        package var token: [UInt8]

        package init(name: String, role: Configuration.Admin.Role, token: [UInt8]) {
            self.name = name
            self.role = role
            self.token = token
        }
    }

    private let users: Mutex<[User]>

    package init(_ users: [User]) { self.users = Mutex(users) }

    /// One who may do everything.
    package convenience init(token: [UInt8]) { self.init([User(name: "admin", role: .administer, token: token)]) }

    package func replace(by new: [User]) { users.withLock { $0 = new } }

    /// Compares hashes in constant time, so timing reveals neither a token's bytes nor its length.
    func user(with token: [UInt8]) -> User? {
        guard !token.isEmpty else { return nil }
        let hash = SHA256.hash(token)
        return users.withLock { $0.filter { constantTimeEqual(SHA256.hash($0.token), hash) }.last }
    }
}

extension HTTPRequest {
    /// What somebody has to be allowed for this.
    var neededRole: Configuration.Admin.Role {
        let parts = path.removing(prefix: AdminAPI.prefix)?.split(bytes: "/") ?? []
        switch (method, parts.first ?? "") {
        // The role `read` does not give access to the content of mail.
        case ("GET", "queue") where parts.last == "raw": return .operate
        case ("GET", _): return .read
        case (_, "nodes") where parts.last == "forget": return .administer
        case (_, "cluster"), (_, "reload"), (_, "salvage"), (_, "mail"), (_, "keys"): return .administer
        case (_, "queue") where parts.last == "import": return .administer
        default: return .operate
        }
    }
}
