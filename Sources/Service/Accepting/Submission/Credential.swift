package import Primitives
internal import Routing

/// What API keys and stored SMTP users have in common. The name identifies the sender; its secret can be replaced.
package protocol Credential: ClusterRecordValue {
    var name: String { get }
    var senders: [String] { get set }
    var messagesPerHour: Int? { get set }
    var recipientsPerHour: Int? { get set }
    var priority: String? { get set }
    var by: String { get set }
    var at: String { get set }
    var currentSecret: StoredSecret { get set }
    var terms: CredentialOptions? { get set }
}

/// The optional settings of a key or user. Times are in milliseconds.
package struct CredentialOptions: Codable, Hashable, Sendable {
    /// The networks from which clients may connect; nil permits any.
    package var networks: [String]?
    package var expires: Int64?
    /// Whether to track opens and clicks; nil uses the default from the configuration's `tracking` section.
    package var trackOpens, trackClicks: Bool?
    /// Whether a key may log in over SMTP.
    package var smtp: Bool?
    /// Whether a key's HTTP mail causes bounce messages; nil leaves that to its webhooks.
    package var bounceMail: Bool?
    /// Secrets that were rotated out, newest first. Expired ones remain, to identify the clients that still use them.
    package var oldSecrets: [StoredSecret]?

    package init() {}
}

package struct StoredSecret: Codable, Hashable, Sendable {
    /// A key's SHA-256, or a user's `StoredPassword`. It identifies the secret.
    package var hash: String
    /// The properties of the same names in `SendingKey`; nil for an SMTP user.
    package var accessKeyID: String?
    package var secret: Sensitive<String>?
    package var password: String?
    /// When a rotated-out secret expires, in Unix milliseconds.
    package var until: Int64?
}

extension Credential {
    package var recordName: String { name }
    package var expiry: WallTime? { terms?.expires.map { WallTime(milliseconds: $0) } }

    /// One copy of the credential per secret, each with that secret's expiry. The current secret comes first.
    package var copiesPerSecret: [Self] {
        [self]
            + (terms?.oldSecrets ?? []).map { secret in
                var old = self
                old.currentSecret = secret
                old.terms?.expires = [terms?.expires, secret.until].compactMap(\.self).min()
                return old
            }
    }

    /// Why a client that has the secret may not use it; nil if it may.
    package func denialReason(of client: String, at now: WallTime) -> String? {
        guard terms != nil else { return nil }
        if let expiry, expiry <= now { return "this secret of the \(Self.kind) \(name) expired at \(expiry.rfc3339)" }
        guard terms?.networks?.compactMap(AddressRange.init).contains(IPAddress(client: client)) == false else {
            return nil
        }
        return "the \(Self.kind) \(name) may not be used from \(client)"
    }

    /// Whether rejections of this secret count against its sender. They stop a week after expiry, so a leak cannot alert forever.
    package func attributesRefusalsToSender(at now: WallTime) -> Bool { expiry.map { now - $0 < .days(7) } ?? true }

    /// The priority of a message of this sender. A message may lower the sender's priority, but not raise it.
    package func priority(requested: Int8?) -> Int8? {
        guard let own = priority.flatMap({ Route.Priority(rawValue: $0) })?.mtPriority else { return requested }
        return min(own, requested ?? own)
    }
}
