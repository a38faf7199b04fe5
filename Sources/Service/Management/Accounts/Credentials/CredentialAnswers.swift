internal import Primitives
internal import Submission

/// The body of each POST under `/api/v1/keys` and `/api/v1/users`. With `replace`, an absent setting keeps its value.
package struct CredentialRequest: Codable, Sendable {
    package enum CodingKeys: CodingKey {
        case name, senders, networks, messagesPerHour, recipientsPerHour, priority, tracking, expires, replace, by, key,
            accessKeyId, ses, bounceMail, smtp, password, maximumMessageSize, providerHeaders, newPassword, keep,
            finish, hold
    }

    package var name: String
    package var senders, networks: [String]?
    /// 0 removes a limit.
    package var messagesPerHour, recipientsPerHour: Int?
    package var priority, tracking, expires: String?
    package var replace: Bool?
    package var by: String?

    // The fields from here to `smtp` apply only to API keys.
    // `key` is the application's existing key; if it is nil, Baton generates one.
    package var key, accessKeyId: String?
    /// Creates a key for Amazon SES clients. Its secret is stored unhashed, because verifying their signatures needs it.
    package var ses: Bool?
    /// `on`, `off` or `default`.
    package var bounceMail: String?
    package var smtp: Bool?

    // The fields from here to `newPassword` apply only to SMTP users.
    // `password` is the client's existing password; if it is nil, Baton generates one.
    package var password: String?
    package var maximumMessageSize: UInt64?
    package var providerHeaders, newPassword: Bool?

    /// For a rotation: how long the old secrets stay valid.
    package var keep: String?
    /// For a rotation: expires the old secrets now, without creating a new one.
    package var finish: Bool?
    /// For a removal: holds the queued mail, and pauses the broadcasts.
    package var hold: Bool?

    package init(_ name: String) { self.name = name }
}

/// The response to adding, changing or rotating a credential. No other response reveals a secret.
package struct SavedCredential: Codable, Sendable {
    package var name: String
    package var key, accessKeyId: String?
    /// Set only if Baton generated the password.
    package var password: String?
    package var warning: String?
    /// One entry for the current secret and each older one; nil unless the credential has been rotated.
    package var secrets: [CredentialAnswer.Secret]?
}

package struct KeysAnswer: Codable, Sendable { package var keys: [CredentialAnswer] }
package struct UsersAnswer: Codable, Sendable { package var users: [CredentialAnswer] }

/// Where a user or a DKIM key is defined.
package enum CredentialSource: String, Codable, Sendable { case cluster, file }

/// A key or a user, without its secrets.
package struct CredentialAnswer: Codable, Sendable {
    package struct Secret: Codable, Sendable {
        /// `current`, `old` or `expired`.
        package var state: String
        package var expires, lastUsed, lastClient: String?
    }

    package var name: String
    package var senders: [String]
    package var networks: [String]?
    package var messagesPerHour, recipientsPerHour: Int?
    package var priority, tracking, expires, by, at: String?
    /// Newest first.
    package var secrets: [Secret]
    // These fields and `smtp` are set only for API keys.
    package var accessKeyId, bounceMail: String?
    package var smtp: Bool?
    // This field and the next two are set only for SMTP users.
    package var source: CredentialSource?
    package var maximumMessageSize: UInt64?
    package var providerHeaders: Bool?

    /// Maps each value of `tracking` to whether opens and clicks are tracked.
    static let trackingOptionsByName: [String: (opens: Bool?, clicks: Bool?)] = [
        "all": (true, true), "opens": (true, false), "clicks": (false, true), "none": (false, false),
        "default": (nil, nil),
    ]

    init(_ credential: some Credential, _ uses: [String: (at: String, client: String)], at now: WallTime) {
        let terms = credential.terms
        (name, senders, priority) = (credential.name, credential.senders, credential.priority)
        (messagesPerHour, recipientsPerHour) = (credential.messagesPerHour, credential.recipientsPerHour)
        (networks, expires, smtp) = (terms?.networks, credential.expiry?.rfc3339, terms?.smtp)
        tracking = Self.trackingOptionsByName.first { $0.value == (terms?.trackOpens, terms?.trackClicks) }?.key
        bounceMail = terms?.bounceMail.map { $0 ? "on" : "off" }
        accessKeyId = credential.currentSecret.accessKeyID
        if !credential.at.isEmpty { (by, at) = (credential.by, credential.at) }
        secrets = credential.copiesPerSecret.enumerated().map { index, version in
            let use = uses[version.currentSecret.hash]
            let state = version.expiry.map { $0 <= now } == true ? "expired" : index == 0 ? "current" : "old"
            return Secret(state: state, expires: version.expiry?.rfc3339, lastUsed: use?.at, lastClient: use?.client)
        }
        guard let user = credential as? StoredUser else { return }
        (maximumMessageSize, providerHeaders) = (user.maximumMessageSize, user.providerHeaders)
        source = at == nil ? .file : .cluster
    }
}
