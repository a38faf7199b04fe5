internal import Authentication
package import Configuration
internal import Primitives

/// An SMTP user from `baton user add`: the cluster record `user/NAME`.
package struct StoredUser: Credential, Hashable {
    package static let kind = "user"
    package static let maximumCount = 10_000

    package var name: String
    /// A `StoredPassword` as text.
    package var password: String
    package var senders: [String]
    package var messagesPerHour: Int?
    package var recipientsPerHour: Int?
    /// In bytes.
    package var maximumMessageSize: UInt64?
    package var providerHeaders = false
    package var priority: String?
    package var terms: CredentialOptions?
    /// Who last changed the user, and when.
    package var by = ""
    package var at = ""

    package init(name: String) { (self.name, password, senders) = (name, "", []) }

    package init(_ user: User) {
        (name, password, senders) = (user.name, user.password.text, user.senders)
        (messagesPerHour, recipientsPerHour) = (user.limits.messages, user.limits.recipients)
        (maximumMessageSize, providerHeaders) = (user.maximumMessageSize?.bytes, user.obeysProviderHeaders)
    }

    package var currentSecret: StoredSecret {
        get { StoredSecret(hash: password) }
        set { password = newValue.hash }
    }

    /// Nil if the password has a format that this version does not know.
    package var user: User? {
        guard let password = StoredPassword(text: password) else { return nil }
        var user = User(name: name, password: password, senders: senders)
        user.limits = HourlyUserQuota.Limits(messages: messagesPerHour, recipients: recipientsPerHour)
        user.maximumMessageSize = maximumMessageSize.map { ByteCount(bytes: $0) }
        user.obeysProviderHeaders = providerHeaders
        return user
    }
}
