/// AUTH (RFC 4954), and the rights that a login gives.
extension ServerSession {
    /// AUTH is offered until the client has logged in, and by default only inside TLS (RFC 4954 §4).
    var isAuthenticationOffered: Bool {
        guard let authentication = policy.authentication, user == nil else { return false }
        return client.isTLS || authentication.isOfferedWithoutTLS
    }

    mutating func authenticate(_ command: ServerCommand) -> Action {
        guard let authentication = policy.authentication else { return rejectAndCountError(.notImplemented) }
        guard user == nil else { return rejectAndCountError(.alreadyAuthenticated) }
        // RFC 4954 requires EHLO, but some clients log in after HELO.
        guard hello != nil else { return rejectAndCountError(.helloRequired) }
        if case .transaction = stage { return rejectAndCountError(.nestedMail) }
        guard isAuthenticationOffered else { return rejectAndCountError(.authenticationNeedsTLS) }
        let words = command.line[command.argumentStart...].split(separator: 0x20)
        guard let asked = words.first, words.count <= 2 else { return rejectAndCountError(.authenticationSyntax) }
        let name = String(decoding: asked, as: UTF8.self).uppercased()
        guard authentication.mechanisms(isTLS: client.isTLS).contains(name) else {
            return rejectAndCountError(.unknownMechanism)
        }
        stage = .authenticating
        // A lone '=' is an initial response without content.
        let initial = words.count == 2 ? String(decoding: words[1], as: UTF8.self) : nil
        return .authenticate(mechanism: name, initial: initial == "=" ? "" : initial)
    }

    mutating func handleSASLResponse(_ line: UnsafeRawBufferPointer) -> Action {
        guard line.count != 1 || line[0] != 0x2a else {
            stage = .ready
            return rejectAndCountError(.authenticationCancelled)
        }
        return .respond(String(decoding: line, as: UTF8.self))
    }

    /// The reply that carries this base64 SASL challenge.
    package func challenge(_ text: String) -> Reply {
        assert(stage == .authenticating)
        return Reply(334, text: Array(text.utf8))
    }

    /// Call it when the SASL exchange has succeeded. No security layer is negotiated, so EHLO need not be repeated
    /// (§4).
    package mutating func authenticated(as user: AuthenticatedUser) -> Action {
        assert(stage == .authenticating)
        stage = .ready
        self.user = user
        return .reply(.authenticated, mayWait: false)
    }

    package mutating func authenticationFailed(_ reply: Reply) -> Action {
        assert(stage == .authenticating)
        stage = .ready
        return reply.code == 421 ? close(reply) : rejectAndCountError(reply)
    }

    /// The message size limit in bytes: the server's, or the logged-in user's if that is lower.
    package var maximumMessageSize: UInt64 {
        min(policy.maximumMessageSize, user?.maximumMessageSize ?? .max)
    }

    /// Whether the client may relay because of its IP address, its certificate or its login.
    package var mayRelay: Bool { policy.mayRelay || client.tls?.mayRelay ?? false || user != nil }

    /// `policy`, updated with the rights and limits from the client's certificate and login.
    var effectivePolicy: ServerPolicy {
        guard mayRelay != policy.mayRelay || user != nil else { return policy }
        var present = policy
        present.mayRelay = mayRelay
        present.maximumMessageSize = maximumMessageSize
        return present
    }

    /// Whether this envelope is addressed to the report domain, so that its message is a bounce or a complaint.
    package func isForReportDomain(_ envelope: Envelope) -> Bool {
        policy.reportDomain != nil && policy.isForReportDomain(envelope)
    }

    var relayRefusal: Reply { policy.authentication == nil ? .relayDenied : .authenticationRequired }
}
