package import NodeServices
internal import Routing
internal import Submission

/// `GET /api/v1/keys`: the keys of applications that send over HTTP, without their secrets.
package struct KeysAnswer: Codable, Hashable, Sendable {
    package struct One: Codable, Hashable, Sendable {
        package var name: String
        package var senders: [String]
        package var accessKeyId: String?
        package var messagesPerHour: Int?
        package var recipientsPerHour: Int?
        package var priority: String?
        package var by: String
        package var at: String

        init(_ key: SendingKey) {
            name = key.name
            senders = key.senders
            accessKeyId = key.accessKeyID
            messagesPerHour = key.messagesPerHour
            recipientsPerHour = key.recipientsPerHour
            priority = key.priority
            by = key.by
            at = key.at
        }
    }

    package var keys: [One]
}

/// `POST /api/v1/keys`.
package struct KeyRequest: Codable, Hashable, Sendable {
    package var name: String
    package var senders: [String]?
    package var messagesPerHour: Int?
    package var recipientsPerHour: Int?
    package var priority: String?
    /// The application's existing key; nil generates one.
    package var key: String?
    /// Creates a key for Amazon SES clients. Its secret is stored unhashed, because verifying their signatures needs it.
    package var ses: Bool?
    package var accessKeyId: String?
    package var by: String?

    package init(_ name: String) { self.name = name }
}

/// The response to `POST /api/v1/keys`, the only one that reveals the secret key.
package struct KeyAnswer: Codable, Hashable, Sendable {
    package var name: String
    package var key: String
    package var accessKeyId: String?
}

extension CredentialService {
    private static let minimumKey = 16

    /// Every node has all keys, so no other node is asked.
    package func keys() async -> KeysAnswer {
        let keys = await services.stored(SendingKey.self)
        return KeysAnswer(keys: keys.sorted { $0.name < $1.name }.map { KeysAnswer.One($0) })
    }

    package func addKey(_ asked: KeyRequest) async throws(ServiceError) -> KeyAnswer {
        let senders = asked.senders ?? []
        try Self.validate(
            name: asked.name, senders: senders, messages: asked.messagesPerHour, recipients: asked.recipientsPerHour)
        if let priority = asked.priority, Route.Priority(rawValue: priority) == nil {
            throw ServiceError("priority: expected low, normal or high, got \(priority)")
        }
        let known = await services.stored(SendingKey.self)
        if known.contains(where: { $0.name == asked.name }) {
            throw ServiceError(
                "a key named \(asked.name) already exists; remove it first, or choose another name", .conflict)
        }
        guard known.count < SendingKey.maximumCount else {
            throw ServiceError("the limit of \(known.count) keys is reached; remove one first", .conflict)
        }
        let secret = asked.key ?? "baton_\(Self.randomText(40))"
        guard (Self.minimumKey...500).contains(secret.utf8.count),
            secret.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
        else {
            throw ServiceError("key: expected \(Self.minimumKey) to 500 ASCII characters without spaces")
        }
        var id = asked.accessKeyId
        if id == nil, asked.ses == true {
            id = "BATON\(Self.randomText(15, of: "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"))"
        }
        if let id, !(1...128).contains(id.utf8.count) || !id.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f && $0 != 0x2c }) {
            throw ServiceError("accessKeyId: expected up to 128 characters without spaces, got \(id)")
        }
        var key = SendingKey(
            name: asked.name, secret: secret, accessKeyID: id, senders: senders, by: caller.name,
            at: await services.state.time())
        key.messagesPerHour = asked.messagesPerHour
        key.recipientsPerHour = asked.recipientsPerHour
        key.priority = asked.priority
        if let other = known.first(where: { $0.hash == key.hash || (id != nil && $0.accessKeyID == id) }) {
            throw ServiceError("\(other.name) already uses this key", .conflict)
        }
        try await putInEffect([key.write], as: key.name)
        return KeyAnswer(name: key.name, key: secret, accessKeyId: id)
    }

    package func removeKey(_ asked: KeyRequest) async throws(ServiceError) -> DoneAnswer {
        guard let key = await services.stored(SendingKey.self).first(where: { $0.name == asked.name }) else {
            throw ServiceError("no key is named \(asked.name)", .notFound)
        }
        try await putInEffect([key.removal], as: key.name)
        return DoneAnswer(text: "the key \(asked.name) is revoked; every node rejects it within a second")
    }
}
