internal import Authentication
internal import Configuration
package import NodeServices
internal import Primitives
internal import Submission

/// Operations on SMTP users. Every node has all stored users, so reading them needs no request to another node.
extension CredentialService {
    private var fileUsers: [String: User] { services.process.currentConfiguration.smtp.users }

    package func users() async -> UsersAnswer {
        var users = fileUsers.mapValues { StoredUser($0) }
        for user in await services.recordValues(StoredUser.self) { users[user.name] = user }
        return await UsersAnswer(users: describe(Array(users.values)))
    }

    package func addUser(_ asked: CredentialRequest) async throws(ServiceError) -> SavedCredential {
        let all = await services.recordValues(StoredUser.self)
        let old = all.first { $0.name == asked.name } ?? fileUsers[asked.name].map { StoredUser($0) }
        guard old == nil || asked.replace == true || EnsureMode.isRequested else {
            throw ServiceError("a user named \(asked.name) already exists; to change it, add --replace", .conflict)
        }
        guard old != nil || asked.replace != true || asked.senders != nil else {
            throw ServiceError("no user is named \(asked.name); to create it, give its senders", .notFound)
        }
        guard all.count < StoredUser.maximumCount || all.contains(where: { $0.name == asked.name }) else {
            throw ServiceError("the limit of \(StoredUser.maximumCount) users is reached; remove one first", .conflict)
        }
        var user = old ?? StoredUser(name: asked.name)
        try user.apply(asked, at: await services.state.time())
        user.providerHeaders = asked.providerHeaders ?? user.providerHeaders
        user.maximumMessageSize =
            asked.maximumMessageSize == 0 ? nil : asked.maximumMessageSize ?? user.maximumMessageSize
        if let size = user.maximumMessageSize, !UsersFile.messageSizeRange.contains(ByteCount(bytes: size)) {
            throw ServiceError("maximumMessageSize: expected 1 KiB to 1 GiB, got \(size) bytes")
        }
        var generated: String?
        if old == nil || asked.newPassword == true || asked.password != nil {
            generated = try user.setPassword(asked.password)
            if user.password != old?.password { user.terms?.oldSecrets = nil }
        }
        if EnsureMode.isRequested, all.contains(user) { return SavedCredential(name: user.name) }
        var saved = try await save(user, isNew: old == nil)
        saved.password = generated
        return saved
    }

    package func rotateUser(_ asked: CredentialRequest) async throws(ServiceError) -> SavedCredential {
        var user = try await user(
            named: asked.name,
            remedy: "move it to the cluster first: baton user add \(asked.name.shellQuoted) --replace")
        var new = asked.finish == true ? nil : user
        let generated = try new?.setPassword(asked.password)
        try user.rotate(to: new?.currentSecret, asked, at: await services.state.time())
        var saved = try await save(user)
        saved.password = generated
        return saved
    }

    package func removeUser(_ asked: CredentialRequest) async throws(ServiceError) -> RemovedCredential {
        let (name, remedy) = (asked.name, "delete the entry from smtp.usersFile on every node, then run: baton reload")
        let text =
            fileUsers[name] == nil
            ? "the user \(name) is removed; open sessions can send no more"
            : "\(name) is removed from the cluster, but can still log in as defined in a file; \(remedy)"
        var answer = try await remove(user(named: name, remedy: remedy), hold: asked.hold == true, saying: text)
        if fileUsers[name] != nil { answer.done = false }
        return answer
    }

    /// - Parameter remedy: The advice in the error if the user is defined only in the users file.
    private func user(named name: String, remedy: String) async throws(ServiceError) -> StoredUser {
        if let user = await services.recordValues(StoredUser.self).first(where: { $0.name == name }) { return user }
        throw fileUsers[name] == nil
            ? ServiceError("no user is named \(name); see baton user list", .notFound)
            : ServiceError("\(name) is defined in a file; \(remedy)", .conflict)
    }
}

extension StoredUser {
    /// If `given` is nil, generates a password and returns it.
    fileprivate mutating func setPassword(_ given: String?) throws(ServiceError) -> String? {
        if let problem = given.flatMap(UsersFile.problem(ofPassword:)) { throw ServiceError("password: \(problem)") }
        // Generate only 24 characters, because some printers accept passwords of at most 30.
        let new = given ?? CredentialService.randomText(24)
        guard let hash = StoredPassword(new, after: password) else {
            throw ServiceError(
                "password: expected 1 to \(StoredPassword.maximumPasswordBytes) bytes without control characters")
        }
        password = hash.text
        return given == nil ? new : nil
    }
}
