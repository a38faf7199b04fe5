internal import Authentication
internal import Configuration
package import NodeServices
internal import Platform
internal import Primitives
internal import Submission

/// Where a user or a DKIM key is defined.
package enum CredentialSource: String, Codable, Sendable { case cluster, file }

/// `GET /api/v1/users`: the SMTP users, without their passwords.
package struct UsersAnswer: Codable, Sendable {
    package struct User: Codable, Sendable {
        package var name: String
        package var source: CredentialSource
        package var senders: [String]
        package var messagesPerHour: Int?
        package var recipientsPerHour: Int?
        package var maximumMessageSize: UInt64?
        package var providerHeaders: Bool
        package var by: String?
        package var at: String?

        fileprivate init(_ user: StoredUser, from source: CredentialSource) {
            (name, self.source, senders, providerHeaders) = (user.name, source, user.senders, user.providerHeaders)
            (messagesPerHour, recipientsPerHour) = (user.messagesPerHour, user.recipientsPerHour)
            maximumMessageSize = user.maximumMessageSize
            (by, at) = source == .cluster ? (user.by, user.at) : (nil, nil)
        }
    }

    package var users: [User]
}

/// `POST /api/v1/users`. With `replace`, an absent setting keeps its value, and 0 removes a limit.
package struct UserRequest: Codable, Sendable {
    package var name: String
    package var senders: [String]?
    package var messagesPerHour: Int?
    package var recipientsPerHour: Int?
    package var maximumMessageSize: UInt64?
    package var providerHeaders: Bool?
    /// The client's existing password; nil generates one for a new user.
    package var password: String?
    package var newPassword: Bool?
    package var replace: Bool?
    package var by: String?

    package init(_ name: String) { self.name = name }
}

package struct AddedUser: Codable, Sendable {
    package var name: String
    /// Only if Baton generated it.
    package var password: String?
    package var warning: String?
}

/// Every node has all stored users, so no other node is asked.
extension CredentialService {
    private var fileUsers: [String: User] { services.relay.presentConfiguration.smtp.users }

    package func users() async -> UsersAnswer {
        var users = fileUsers.mapValues { UsersAnswer.User(StoredUser($0), from: .file) }
        for user in await services.stored(StoredUser.self) { users[user.name] = UsersAnswer.User(user, from: .cluster) }
        return UsersAnswer(users: users.values.sorted { $0.name < $1.name })
    }

    package func addUser(_ asked: UserRequest) async throws(ServiceError) -> AddedUser {
        try await requireFinalizedCluster(for: "cluster-wide users")
        let all = await services.stored(StoredUser.self)
        let old = all.first { $0.name == asked.name } ?? fileUsers[asked.name].map { StoredUser($0) }
        guard old == nil || asked.replace == true else {
            throw ServiceError("a user named \(asked.name) already exists; to change it, add --replace", .conflict)
        }
        guard old != nil || asked.replace != true || asked.senders != nil else {
            throw ServiceError("no user is named \(asked.name); to create it, give its senders", .notFound)
        }
        guard all.count < StoredUser.maximumCount || all.contains(where: { $0.name == asked.name }) else {
            throw ServiceError("the limit of \(StoredUser.maximumCount) users is reached; remove one first", .conflict)
        }
        var user = old ?? StoredUser(name: asked.name)
        try user.apply(asked)
        // Some printers accept no more than 30 characters.
        let generated =
            asked.password == nil && (old == nil || asked.newPassword == true) ? Self.randomText(24) : nil
        if let password = asked.password ?? generated {
            guard let hash = StoredPassword(password, salt: randomBytes(16)) else {
                throw ServiceError(
                    "password: expected 1 to \(StoredPassword.maximumPassword) bytes without control characters")
            }
            user.password = hash.text
        }
        (user.by, user.at) = (caller.name, await services.state.time().rfc3339)
        try await putInEffect([user.write], as: user.name)
        let offersLogin = services.relay.presentConfiguration.smtp.listeners.contains { $0.authentication != .off }
        let warning = "no listener of this node offers AUTH; set authentication in smtp.listeners, then: baton reload"
        return AddedUser(name: user.name, password: generated, warning: offersLogin ? nil : warning)
    }

    package func removeUser(_ name: String) async throws(ServiceError) -> DoneAnswer {
        let remedy = "delete the entry from smtp.usersFile on every node, then run: baton reload"
        guard let user = await services.stored(StoredUser.self).first(where: { $0.name == name }) else {
            throw fileUsers[name] == nil
                ? ServiceError("no user is named \(name); see baton user list", .notFound)
                : ServiceError("\(name) is defined in a file; \(remedy)", .conflict)
        }
        try await putInEffect([user.removal], as: name)
        guard fileUsers[name] == nil else {
            let text = "\(name) is removed from the cluster, but can still log in as defined in a file; \(remedy)"
            return DoneAnswer(done: false, text: text)
        }
        return DoneAnswer(text: "the user \(name) is removed; open sessions can send no more")
    }
}

extension StoredUser {
    fileprivate mutating func apply(_ request: UserRequest) throws(ServiceError) {
        func limit<Value: BinaryInteger>(_ new: Value?, _ old: Value?) -> Value? { new == 0 ? nil : new ?? old }
        senders = request.senders ?? senders
        messagesPerHour = limit(request.messagesPerHour, messagesPerHour)
        recipientsPerHour = limit(request.recipientsPerHour, recipientsPerHour)
        maximumMessageSize = limit(request.maximumMessageSize, maximumMessageSize)
        providerHeaders = request.providerHeaders ?? providerHeaders
        try CredentialService.validate(
            name: name, senders: senders, messages: messagesPerHour, recipients: recipientsPerHour)
        if let size = maximumMessageSize, !UsersFile.messageSizes.contains(ByteCount(bytes: size)) {
            throw ServiceError("maximumMessageSize: expected 1 KiB to 1 GiB, got \(size) bytes")
        }
    }
}
