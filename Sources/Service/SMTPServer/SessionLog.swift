internal import Logging
internal import SMTP

extension SMTPSession {
    /// Counts and logs a rejection. A rejected MAIL or RCPT is logged with the address that it named.
    ///
    /// - Parameter envelope: Pass it if the transaction has already ended.
    func note(_ reply: Reply, _ stage: StaticString, _ envelope: Envelope? = nil) {
        var rejection = Rejection(client: client.host, stage: stage, reply)
        rejection.user = user
        if let envelope = envelope ?? (session.isIdle && session.envelope.reversePath == nil ? nil : session.envelope) {
            rejection.sender = envelope.reversePath?.description ?? ""
            rejection.recipients = envelope.recipients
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
        server.note(rejection, reply)
    }

    /// The address in a MAIL or RCPT line, which may be malformed.
    static func path(in line: Slice<UnsafeRawBufferPointer>) -> Address {
        let argument = line.drop { $0 != 0x3a }.dropFirst().drop { $0 == 0x20 || $0 == 0x3c }
        return Address(parsed: Array(argument.prefix { $0 != 0x3e }.prefix(Address.Limit.path)))
    }
}

extension ServerSession.Action {
    var isRejection: Bool {
        switch self {
        case .reply(let reply, _), .close(let reply): reply.code >= 400
        default: false
        }
    }
}
