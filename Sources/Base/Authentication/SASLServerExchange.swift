internal import CSASL
internal import FoundationEssentials
internal import Primitives

/// The server side of one SASL login (RFC 4422). It takes the client's responses and returns challenges, both in
/// base64.
package final class SASLServerExchange {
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
        case verifyPassword(String, user: String)
        /// The client has proved that it knows the password. If `last` is not empty, send it as a final challenge
        /// before the success reply: it proves that the server knows the password too (RFC 5802 §5). The client's
        /// response to it is empty.
        case proved(user: String, last: String)
        case refused(user: String)
        case malformed
    }

    private let mechanism: Mechanism
    private let session: SASLSession
    private var stepCount = 0
    private let candidatePasswords: (String) -> [StoredPassword]
    /// SCRAM's first two messages, in the form from which the client's proof is computed (RFC 5802 §3).
    private var scramTranscript: [UInt8] = []
    /// The password that the client's SCRAM proof matched, if it is among those that `candidatePasswords` returned.
    package private(set) var matchedPassword: StoredPassword?

    /// - Parameters:
    ///   - binding: The TLS channel binding, `tls-exporter` or `tls-unique`. For mechanisms without `-PLUS`, it detects
    ///     an attacker who removed `-PLUS` from the offered mechanisms (RFC 5802 §6).
    ///   - passwords: Returns a user's stored password, or a decoy if the user does not exist.
    ///   - candidatePasswords: Returns all passwords of a user. They must have the same salt, because SCRAM announces only one.
    package init?(
        _ mechanism: Mechanism, binding: (type: String, data: [UInt8])? = nil,
        passwords: @escaping (String) -> StoredPassword,
        candidatePasswords: @escaping (String) -> [StoredPassword] = { _ in [] }
    ) {
        (self.mechanism, self.candidatePasswords) = (mechanism, candidatePasswords)
        let made = SASLSession(.server, mechanism.rawValue) { session, property in
            switch property {
            case GSASL_VALIDATE_SIMPLE: return true
            case GSASL_SCRAM_ITER, GSASL_SCRAM_SALT, GSASL_SCRAM_SERVERKEY, GSASL_SCRAM_STOREDKEY:
                guard let user = session[GSASL_AUTHID] else { return false }
                session.setSCRAMProperties(passwords(user))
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
        if mechanism == .login, stepCount == 0, let answer {
            // The initial response is the user name, so skip the challenge that asks for it.
            _ = advanceSession(nil)
            return advanceSession(answer)
        }
        return advanceSession(answer)
    }

    /// Finds which of the user's passwords matches the client's proof, because GNU SASL can verify against only one.
    private func selectPassword(for final: [UInt8]) {
        guard let user = session[GSASL_AUTHID], let comma = final.lastIndex(of: 0x2c),
            let proof = Data(base64Encoded: Data(final[comma...].dropFirst(",p=".count)))
        else { return }
        matchedPassword = candidatePasswords(user).first {
            let signature = hmacSHA256(key: $0.storedKey, scramTranscript + final[..<comma])
            return constantTimeEqual(SHA256.hash(zip(proof, signature).map { $0 ^ $1 }), $0.storedKey)
        }
        if let matchedPassword { session.setSCRAMProperties(matchedPassword) }
    }

    private func advanceSession(_ answer: String?) -> Step {
        func bytes(_ base64: String?) -> [UInt8] { Array(Data(base64Encoded: base64 ?? "") ?? Data()) }
        stepCount += 1
        if !scramTranscript.isEmpty { selectPassword(for: bytes(answer)) }
        switch session.step(answer) {
        // Some clients expect exactly "Username:" and "Password:".
        case .needsMore where mechanism == .login: return .challenge(stepCount == 1 ? "VXNlcm5hbWU6" : "UGFzc3dvcmQ6")
        case .needsMore(let challenge):
            let parts = bytes(answer).split(separator: 0x2c, maxSplits: 2, omittingEmptySubsequences: false)
            if parts.count == 3 {
                scramTranscript = Array([Array(parts[2]), bytes(challenge), []].joined(separator: [0x2c]))
            }
            return .challenge(challenge)
        case .failed(malformed: true): return .malformed
        case .failed(malformed: false): return .refused(user: session[GSASL_AUTHID] ?? "")
        case .done(let last):
            guard let user = session[GSASL_AUTHID] else { return .malformed }
            // Reject a request to act as another user (a different authorization identity).
            if let other = session[GSASL_AUTHZID], !other.isEmpty, other != user { return .refused(user: user) }
            guard mechanism == .plain || mechanism == .login else { return .proved(user: user, last: last) }
            return .verifyPassword(session[GSASL_PASSWORD] ?? "", user: user)
        }
    }
}

extension SASLSession {
    fileprivate func setSCRAMProperties(_ stored: StoredPassword) {
        self[GSASL_SCRAM_ITER] = String(stored.iterations)
        self[GSASL_SCRAM_SALT] = Data(stored.salt).base64EncodedString()
        self[GSASL_SCRAM_SERVERKEY] = Data(stored.serverKey).base64EncodedString()
        self[GSASL_SCRAM_STOREDKEY] = Data(stored.storedKey).base64EncodedString()
    }
}
