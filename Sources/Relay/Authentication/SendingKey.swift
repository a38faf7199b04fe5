package import Authentication
package import Cluster
internal import EventLoop
internal import FoundationEssentials
internal import Node
package import Primitives
package import SMTP
internal import Synchronization

/// The key of an application that sends over HTTP: a record of the cluster, `key/NAME`. The name counts as that of a user, for
/// routes, limits and rules.
package struct SendingKey: Codable, Hashable, Sendable {
    package static let kind = "key"
    package static let prefix = "key/"
    package static let maximumCount = 10_000

    package var name: String
    /// SHA-256 of the key, in hexadecimal digits.
    package var hash: String
    /// The public name by which clients of Amazon SES refer to it; nil for keys of other clients.
    package var accessKeyID: String?
    /// The key itself, which nobody can check a signature without; only with `accessKeyID`.
    package var secret: String?
    /// As in the users' file: addresses, domains, or patterns of either.
    package var senders: [String]
    package var messagesPerHour: Int?
    package var recipientsPerHour: Int?
    package var by: String
    /// When it was made.
    package var at: String

    package init(name: String, secret: String, accessKeyID: String?, senders: [String], by: String, at: WallTime) {
        self.name = name
        hash = SendingKey.hash(Array(secret.utf8))
        self.accessKeyID = accessKeyID
        self.secret = accessKeyID == nil ? nil : secret
        self.senders = senders
        self.by = by
        self.at = at.rfc3339
    }

    /// Nil for a record that this version does not understand.
    package init?(_ record: ClusterRecord) {
        guard let key = try? JSONDecoder().decode(SendingKey.self, from: Data(record.value)),
            record.key == SendingKey.prefix + key.name
        else { return nil }
        self = key
    }

    package var write: RecordWrite {
        // Texts and numbers alone: they can be written.
        RecordWrite(key: SendingKey.prefix + name, value: (try? JSONEncoder().encode(self)).map { Array($0) })
    }

    package var limits: HourlyUse.Limits { HourlyUse.Limits(messages: messagesPerHour, recipients: recipientsPerHour) }

    package func owns(_ sender: Address?) -> Bool { PermittedSenders(senders).contains(sender) }

    fileprivate static func hash(_ secret: [UInt8]) -> String { hexadecimal(SHA256.hash(secret)) }
}

/// The keys that are in force: asked from any thread, for each request.
package final class SendingKeys: Sendable {
    /// The cluster's records are looked at so often: a key that was removed ends everywhere within a second.
    private static let interval = Duration.milliseconds(250)
    /// A new key is in force on every node that its peers reach after so long.
    package static let delay = interval * 2

    private struct Table {
        /// Looked up by its hash: the time that it takes tells nothing of a key.
        var byHash: [String: SendingKey] = [:]
        var byID: [String: SendingKey] = [:]
        var hasLimits = false
    }

    private let table = Mutex(Table())

    package func key(secret: [UInt8]) -> SendingKey? {
        let hash = SendingKey.hash(secret)
        return table.withLock { $0.byHash[hash] }
    }

    package func key(id: String) -> SendingKey? { table.withLock { $0.byID[id] } }

    var hasLimits: Bool { table.withLock { $0.hasLimits } }

    /// Follows the records, on the loop.
    func follow(_ host: NodeHost, known: UInt64? = nil) {
        guard !host.isStopped else { return }
        let changes = host.borrow { $0.recordChanges(ofKind: SendingKey.kind) }
        if changes != known { read(host.borrow { $0.records(prefix: SendingKey.prefix, at: Clock.now()) }) }
        host.loop.timer(at: Clock.instant() + SendingKeys.interval) { [weak host] in
            if let host { self.follow(host, known: changes) }
        }
    }

    private func read(_ records: [ClusterRecord]) {
        var new = Table()
        for key in records.compactMap({ SendingKey($0) }) {
            new.byHash[key.hash] = key
            if let id = key.accessKeyID { new.byID[id] = key }
            if !key.limits.isEmpty { new.hasLimits = true }
        }
        let table = new
        self.table.withLock { $0 = table }
    }
}
