internal import Authentication
package import NodeServices
internal import Primitives
internal import Submission

extension CredentialService {
    private static let minimumKeyLength = 16

    /// Lists the API keys from this node's records. Every node has all keys, so no peer is queried.
    package func keys() async -> KeysAnswer { await KeysAnswer(keys: describe(services.recordValues(SendingKey.self))) }

    package func addKey(_ asked: CredentialRequest) async throws(ServiceError) -> SavedCredential {
        let (known, now) = await (services.recordValues(SendingKey.self), services.state.time())
        if var key = known.first(where: { $0.name == asked.name }) {
            let hash = asked.key.map { SendingKey.hash(Array($0.utf8)) }
            guard asked.replace == true || EnsureMode.isRequested, [nil, key.hash].contains(hash),
                [nil, key.accessKeyID].contains(asked.accessKeyId), asked.ses != true || key.accessKeyID != nil
            else {
                throw ServiceError(
                    "a key named \(asked.name) already exists; change its settings with --replace, or its secret with: "
                        + "baton key rotate \(asked.name.shellQuoted)", .conflict)
            }
            let old = key
            try key.apply(asked, at: now)
            try VoidNetworkLimits(services).check(key, replacing: old)
            return EnsureMode.isRequested && known.contains(key) ? SavedCredential(name: key.name) : try await save(key)
        }
        guard asked.replace != true || asked.senders != nil else {
            throw ServiceError("no key is named \(asked.name); to create it, give its senders", .notFound)
        }
        guard known.count < SendingKey.maximumCount else {
            throw ServiceError("the limit of \(known.count) keys is reached; remove one first", .conflict)
        }
        // Reject a limit of 0 for a new key: the operator may mean to block the key, but 0 would remove the limit.
        try Self.validate(
            name: asked.name, senders: asked.senders ?? [], messages: asked.messagesPerHour,
            recipients: asked.recipientsPerHour)
        var (key, secret) = try await newKey(asked, after: nil)
        try key.apply(asked, at: now)
        try VoidNetworkLimits(services).check(key)
        var saved = try await save(key, isNew: true)
        (saved.key, saved.accessKeyId) = (secret, key.accessKeyID)
        return saved
    }

    package func rotateKey(_ asked: CredentialRequest) async throws(ServiceError) -> SavedCredential {
        var key = try await key(named: asked.name)
        let new = asked.finish == true ? nil : try await newKey(asked, after: key)
        try key.rotate(to: new?.key.currentSecret, asked, at: await services.state.time())
        var saved = try await save(key)
        (saved.key, saved.accessKeyId) = (new?.secret, new?.key.accessKeyID)
        return saved
    }

    package func removeKey(_ asked: CredentialRequest) async throws(ServiceError) -> RemovedCredential {
        try await remove(
            key(named: asked.name), hold: asked.hold == true,
            saying: "the key \(asked.name) is revoked; every node rejects it")
    }

    private func key(named name: String) async throws(ServiceError) -> SendingKey {
        guard let key = await services.recordValues(SendingKey.self).first(where: { $0.name == name }) else {
            let isUser = await users().users.contains { $0.name == name }
            throw ServiceError(
                "no key is named \(name)" + (isUser ? "; it is an SMTP user, so use baton user" : ""), .notFound)
        }
        return key
    }

    /// Creates a key and its secret, with no settings yet. As at Amazon, each secret of an SES key has its own access key ID.
    private func newKey(_ asked: CredentialRequest, after old: SendingKey?) async throws(ServiceError) -> (
        key: SendingKey, secret: String
    ) {
        let secret = asked.key ?? "baton_\(Self.randomText(40))"
        guard (Self.minimumKeyLength...500).contains(secret.utf8.count),
            secret.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
        else {
            throw ServiceError("key: expected \(Self.minimumKeyLength) to 500 ASCII characters without spaces")
        }
        var id = asked.accessKeyId
        if id == nil, asked.ses == true || old?.accessKeyID != nil {
            id = "BATON\(Self.randomText(15, of: "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"))"
        }
        if let id, !(1...128).contains(id.utf8.count) || !id.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f && $0 != 0x2c }) {
            throw ServiceError("accessKeyId: expected up to 128 characters without spaces, got \(id)")
        }
        var key = SendingKey(
            name: asked.name, secret: secret, accessKeyID: id, senders: [], by: caller.name,
            at: await services.state.time())
        key.password = StoredPassword(secret, after: old?.password)?.text
        let known = await services.recordValues(SendingKey.self).flatMap(\.copiesPerSecret)
        if let other = known.first(where: { $0.hash == key.hash || (id != nil && $0.accessKeyID == id) }) {
            throw ServiceError("\(other.name) already uses this key", .conflict)
        }
        return (key, secret)
    }
}
