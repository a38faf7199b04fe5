internal import Authentication
internal import EventLoop
package import Primitives
internal import Synchronization

/// An API key for sending over HTTP: the cluster record `key/NAME`. Routes, limits and rules treat its name as a user
/// name.
package struct SendingKey: Credential, Hashable {
    package static let kind = "key"
    package static let maximumCount = 10_000

    package var name: String
    /// SHA-256 of the key, in hexadecimal digits.
    package var hash: String
    /// The public access key id for Amazon SES clients; nil for other keys.
    package var accessKeyID: String?
    /// The key in clear text, which is needed to verify SES request signatures. Set only with `accessKeyID`.
    package var secret: Sensitive<String>?
    /// A `StoredPassword` as text, for logins with SCRAM. Keys from older releases have none.
    package var password: String?
    package var terms: CredentialOptions?
    /// The permitted senders, as in the users file: addresses, domains, or patterns of either.
    package var senders: [String]
    package var messagesPerHour: Int?
    package var recipientsPerHour: Int?
    /// `low`, `normal` or `high`; nil leaves the priority to each request.
    package var priority: String?
    package var by: String
    /// When the key was last changed.
    package var at: String

    package init(name: String, secret: String, accessKeyID: String?, senders: [String], by: String, at: WallTime) {
        self.name = name
        hash = SendingKey.hash(Array(secret.utf8))
        self.accessKeyID = accessKeyID
        self.secret = accessKeyID == nil ? nil : Sensitive(secret)
        self.senders = senders
        self.by = by
        self.at = at.rfc3339
    }

    package var currentSecret: StoredSecret {
        get { StoredSecret(hash: hash, accessKeyID: accessKeyID, secret: secret, password: password) }
        set(new) { (hash, accessKeyID, secret, password) = (new.hash, new.accessKeyID, new.secret, new.password) }
    }

    var quota: Quota? {
        Quota(user: name, HourlyUserQuota.Limits(messages: messagesPerHour, recipients: recipientsPerHour))
    }

    package static func hash(_ secret: [UInt8]) -> String { hexadecimal(SHA256.hash(secret)) }
}

/// The current API keys. Looked up for each request, from any thread.
package final class SendingKeys: Sendable {
    private struct Table {
        /// Keyed by hash, so the time of a lookup reveals nothing about a key.
        var byHash: [String: SendingKey] = [:]
        var byAccessKeyID: [String: SendingKey] = [:]
        var byName: [String: SendingKey] = [:]
        var hasHourlyLimits = false
    }

    private let table = Mutex(Table())
    private let validUntilNanoseconds = Atomic(Int64.max)

    package init() {}

    /// The end of the node's read lease. Afterwards a key, or what a request needs, may have changed without its knowledge.
    package var validUntil: Instant {
        get { Instant(nanoseconds: validUntilNanoseconds.load(ordering: .acquiring)) }
        set { validUntilNanoseconds.store(newValue.nanoseconds, ordering: .releasing) }
    }

    package var isCatchingUp: Bool { Clock.instant() >= validUntil }

    package func key(secret: [UInt8]) -> SendingKey? {
        let hash = SendingKey.hash(secret)
        return table.withLock { $0.byHash[hash] }
    }

    package func key(id: String) -> SendingKey? { table.withLock { $0.byAccessKeyID[id] } }

    package func key(named name: String) -> SendingKey? { table.withLock { $0.byName[name] } }

    package func has(name: String) -> Bool { table.withLock { $0.byName[name] != nil } }

    package var hasHourlyLimits: Bool { table.withLock { $0.hasHourlyLimits } }

    package func replace(with keys: [SendingKey]) {
        var new = Table()
        for key in keys {
            new.byName[key.name] = key
            for version in key.copiesPerSecret {
                new.byHash[version.hash] = version
                if let id = version.accessKeyID { new.byAccessKeyID[id] = version }
            }
            if key.quota != nil { new.hasHourlyLimits = true }
        }
        let table = new
        self.table.withLock { $0 = table }
    }
}
