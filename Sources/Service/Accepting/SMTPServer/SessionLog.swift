internal import EventLoop
internal import Logging
internal import Primitives
internal import SMTP
internal import Submission

extension SMTPSession {
    /// Counts and logs a rejection. A rejected MAIL or RCPT is logged with the address that it named.
    ///
    /// - Parameter envelope: Pass it if the transaction has already ended.
    func logRejection(_ reply: Reply, _ stage: StaticString, _ envelope: Envelope? = nil) {
        var rejection = Rejection(client: client.host, stage: stage, reply)
        rejection.user = user
        if let envelope = envelope ?? (session.isIdle && session.envelope.reversePath == nil ? nil : session.envelope) {
            rejection.sender = envelope.reversePath?.description ?? ""
            rejection.recipients = unqueuedRecipients.take() ?? envelope.recipients
        }
        switch (stage.description, rejectedPath.take()) {
        case ("mail", let path?):
            rejectedSender = path.abbreviated
            rejection.sender = rejectedSender
        case ("rcpt", let path?):
            rejection.sender = rejection.sender ?? rejectedSender
            rejection.recipients = [path]
        default: break
        }
        server.logRejection(rejection, reply)
        recordRefusedMail(rejection, reply)
    }

    /// Logs a message that is lost, because the session ended within its content.
    ///
    /// - Parameter error: Nil if the session ended with a reply between two chunks.
    func logUnfinishedMessage(after error: ConnectionError?, isChunked: Bool) {
        let ending =
            switch error {
            case .closed where connection.isOpen: "the client closed the connection"
            case .closed: "this node closed the connection"
            case nil: "the session ended"
            case .timedOut: "the client timed out"
            case let error?: error.description
            }
        let (envelope, content) = (session.envelope, reader.unfinishedContent)
        let cause = isChunked ? "the last BDAT chunk is missing" : content.mistake ?? "the final dot is missing"
        // A message can have thousands of recipients, and log collectors truncate long lines.
        let recipients = envelope.recipients.prefix(25).map(\.description).joined(separator: ",")
        let fields: [LogWriter.Field] = [
            .init("client", client.host), .init("helo", String(decoding: session.hello?.name ?? [], as: UTF8.self)),
            .init("from", envelope.reversePath?.description ?? ""), .init("to", recipients),
            .init("size", "\(content.byteCount)"), .init("reason", "\(ending); \(cause)"),
        ]
        server.log.log(
            "message-unfinished", isUntrusted ? .info : .warning, fields + (user.isEmpty ? [] : [.init("user", user)]))
    }

    private func recordRefusedMail(_ rejection: Rejection, _ reply: Reply) {
        let activity = server.pipeline.senderActivity
        guard session.mayRelay || activity.knowsClient(rejection.client, user: "") else { return }
        var rejection = rejection
        var kind: SenderActivity.RefusalKind = reply.isSecurityOrPolicyStatus ? .accessDenied : .other
        switch rejection.stage.description {
        case "mail": mailCommandRejection = reply
        case "rcpt" where session.isIdle:
            // A pipelining client sends RCPT even though MAIL has failed, so record the reason for the MAIL rejection.
            guard let cause = mailCommandRejection else { return }
            (rejection.code, rejection.reason, kind) = (cause.code, cause.description, .recipientAfterRejectedMail)
        case "rcpt": if session.mayRelay, !reply.isTransient { kind = .other }
        case "content": break
        default: return
        }
        activity.recordRejection(rejection, kind, at: Clock.now())
    }

    /// The address in a MAIL or RCPT line, which may be malformed.
    static func path(in line: Slice<UnsafeRawBufferPointer>) -> Address {
        let argument = line.drop { $0 != 0x3a }.dropFirst().drop { $0 == 0x20 || $0 == 0x3c }
        return Address(parsed: Array(argument.prefix { $0 != 0x3e }.prefix(Address.Limit.path)))
    }
}

extension Reply {
    /// Whether the enhanced status code is X.7.X, the class for security and policy (RFC 3463 §3.8).
    var isSecurityOrPolicyStatus: Bool { enhanced?.subject == 7 }
}

extension ServerSession.Action {
    var isRejection: Bool {
        switch self {
        case .reply(let reply, _), .close(let reply): reply.code >= 400
        default: false
        }
    }
}
