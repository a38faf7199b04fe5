internal import Authentication
internal import Configuration
internal import Primitives
internal import SMTP
package import Submission

/// One secret with which a client can log in, and the permissions that it grants.
package final class Login: Sendable {
    let user: User
    /// Identifies the secret (`StoredSecret.hash`).
    let secretHash: String
    /// Nil for a user from the users file.
    let credential: (any Credential)?
    var name: String { user.name }

    init(_ user: User, _ credential: (any Credential)? = nil) {
        (self.user, self.credential, secretHash) = (
            user, credential, credential?.currentSecret.hash ?? user.password.text
        )
    }

    func applyPriority(to envelope: inout Envelope) {
        if let credential { envelope.options.priority = credential.priority(requested: envelope.options.priority) }
    }

    package static func all(of stored: StoredUser) -> [Login] {
        stored.copiesPerSecret.compactMap { version in version.user.map { Login($0, version) } }
    }

    package static func all(of key: SendingKey) -> [Login] {
        guard key.terms?.smtp == true else { return [] }
        return key.copiesPerSecret.map { key in
            let password = key.password.flatMap(StoredPassword.init(text:))
            var user = User(
                name: key.name,
                password: password ?? DecoyPasswordGenerator(secret: Array(key.hash.utf8)).password(of: key.name),
                senders: key.senders)
            user.limits = HourlyUserQuota.Limits(messages: key.messagesPerHour, recipients: key.recipientsPerHour)
            // Applications that log in with a provider's key expect its control headers to work.
            user.obeysProviderHeaders = true
            return Login(user, key)
        }
    }
}
