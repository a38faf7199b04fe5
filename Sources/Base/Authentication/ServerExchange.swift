internal import CSASL
internal import FoundationEssentials

/// The server side of one SASL login (RFC 4422). It takes the client's responses and returns challenges, both in
/// base64.
package final class ServerExchange {
    package enum Mechanism: String, Hashable, Sendable, CaseIterable {
        // The mechanisms are offered in this order, strongest first.
        case scramSHA256Plus = "SCRAM-SHA-256-PLUS"
        case scramSHA256 = "SCRAM-SHA-256"
        case plain = "PLAIN"
        /// Defined only by an expired Internet draft, but still widely used.
        case login = "LOGIN"
    }

    package enum Step: Hashable, Sendable {
        case challenge(String)
        /// The client sent a user name and password, which the caller must verify.
        case password(String, user: String)
        /// The client has proved that it knows the password. If `last` is not empty, send it as a final challenge
        /// before the success reply: it proves that the server knows the password too (RFC 5802 §5). The client's
        /// response to it is empty.
        case proved(user: String, last: String)
        case refused(user: String)
        case malformed
    }

    private let mechanism: Mechanism
    private let session: SASLSession
    private var steps = 0

    /// - Parameters:
    ///   - binding: The TLS channel binding, `tls-exporter` or `tls-unique`. For mechanisms without `-PLUS`, it detects
    ///     an attacker who removed `-PLUS` from the offered mechanisms (RFC 5802 §6).
    ///   - passwords: Returns a user's stored password, or a `Decoy` one if the user does not exist.
    package init?(
        _ mechanism: Mechanism, binding: (type: String, data: [UInt8])? = nil,
        passwords: @escaping (String) -> StoredPassword
    ) {
        self.mechanism = mechanism
        let made = SASLSession(.server, mechanism.rawValue) { session, property in
            switch property {
            case GSASL_VALIDATE_SIMPLE: return true
            case GSASL_SCRAM_ITER, GSASL_SCRAM_SALT, GSASL_SCRAM_SERVERKEY, GSASL_SCRAM_STOREDKEY:
                guard let user = session[GSASL_AUTHID] else { return false }
                let stored = passwords(user)
                session[GSASL_SCRAM_ITER] = String(stored.iterations)
                session[GSASL_SCRAM_SALT] = Data(stored.salt).base64EncodedString()
                session[GSASL_SCRAM_SERVERKEY] = Data(stored.serverKey).base64EncodedString()
                session[GSASL_SCRAM_STOREDKEY] = Data(stored.storedKey).base64EncodedString()
                return true
            default: return false
            }
        }
        guard let made else { return nil }
        session = made
        if let binding {
            let property = binding.type == "tls-unique" ? GSASL_CB_TLS_UNIQUE : GSASL_CB_TLS_EXPORTER
            session[property] = Data(binding.data).base64EncodedString()
        }
    }

    /// - Parameter answer: The client's response; nil if the AUTH command had no initial response.
    package func step(_ answer: String?) -> Step {
        if mechanism == .login, steps == 0, let answer {
            // The initial response is the user name, so skip the challenge that asks for it.
            _ = ask(nil)
            return ask(answer)
        }
        return ask(answer)
    }

    private func ask(_ answer: String?) -> Step {
        steps += 1
        switch session.step(answer) {
        // Some clients expect exactly "Username:" and "Password:".
        case .more where mechanism == .login: return .challenge(steps == 1 ? "VXNlcm5hbWU6" : "UGFzc3dvcmQ6")
        case .more(let challenge): return .challenge(challenge)
        case .failed(malformed: true): return .malformed
        case .failed(malformed: false): return .refused(user: session[GSASL_AUTHID] ?? "")
        case .done(let last):
            guard let user = session[GSASL_AUTHID] else { return .malformed }
            // Reject a request to act as another user (a different authorization identity).
            if let other = session[GSASL_AUTHZID], !other.isEmpty, other != user { return .refused(user: user) }
            guard mechanism == .plain || mechanism == .login else { return .proved(user: user, last: last) }
            return .password(session[GSASL_PASSWORD] ?? "", user: user)
        }
    }
}
