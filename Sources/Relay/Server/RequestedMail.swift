internal import EventLoop
internal import Journal
package import Node
package import Primitives
package import SMTP

/// A message that an application handed in by HTTP.
package struct RequestedMail: Sendable {
    /// By what it is recognised, should the application ask for it again (`protocol.md`, 'Repeated messages').
    package enum Sign: Sendable {
        /// The application named its request; with what it asked for, so that nothing else is taken for it.
        case named([UInt8], digest: [UInt8])
        /// Of all that was asked for. It counts only if the answer may have been lost.
        case digest([UInt8])
    }

    package var envelope: Envelope
    package var key: SendingKey
    /// For rejecting a request before any of its messages is queued. The final header is authorized again.
    package var originators: Originators
    package var client: String
    package var sign: Sign
    /// `name=value`: kept with the message, and no part of it.
    package var labels: [String] = []
    /// Of the client, open until this is answered; nil when nobody waits.
    package var socket: Int32?
    /// It was counted for the key's limits, with others of its request or when it came first.
    fileprivate var isCounted = false
    /// What it was taken as when it came first, if the answer may have been lost. Looked for where the key has limits.
    fileprivate var first: MessageID?
    /// The message piece by piece; nil at its end.
    package var next: @Sendable () -> [UInt8]?

    package init(
        _ envelope: Envelope, key: SendingKey, originators: Originators, client: String, sign: Sign,
        next: @escaping @Sendable () -> [UInt8]?
    ) {
        self.envelope = envelope
        self.key = key
        self.originators = originators
        self.client = client
        self.sign = sign
        self.next = next
    }

    /// Where labels stand among the fields that are kept with a message; no header field can be called so.
    package static let labelField = " label:"

    fileprivate var fingerprint: Fingerprint {
        switch sign {
        case .named(let name, let digest): Fingerprint(envelope, key: name + digest, user: key.name)
        case .digest(let digest): Fingerprint(envelope, messageID: digest, size: 0, checksum: 0)
        }
    }
}

/// What became of it.
package struct RequestedMailAnswer: Sendable {
    package var answer: SubmissionAnswer
    /// Its `Message-ID`.
    package var messageID: String
}

extension SMTPServer {
    /// What MAIL and RCPT would be answered; nil when it may be sent.
    func refusal(of mail: RequestedMail) -> Reply? {
        if mail.first != nil { return nil }
        if isDraining { return .shuttingDown }
        if let refusal = host.admission() { return refusal }
        let sender = mail.envelope.reversePath
        if let sender, !mail.key.owns(sender) {
            return Reply(553, 5, 7, 1, "The key \(mail.key.name) may not send as \(sender.description.printableASCII)")
        }
        let senders = PermittedSenders(mail.key.senders)
        if let refusal = senders.rejection(of: mail.originators, by: "The key \(mail.key.name)") { return refusal }
        if let sender, let refusal = unknownDomainReply(for: sender) { return refusal }
        if let refusal = host.suspensionReply(forSender: sender, user: mail.key.name) { return refusal }
        if !mail.isCounted, let refusal = host.hourly?.reply(to: mail.key.name, mail.key.limits) { return refusal }
        guard mail.envelope.recipients.count <= settings.maximumRecipients else {
            return Reply(550, 5, 5, 3, "A message has at most \(settings.maximumRecipients) recipients")
        }
        for recipient in mail.envelope.recipients {
            if let refusal = host.blockedRecipientReply(for: recipient) { return refusal }
        }
        let (now, longest) = (Clock.wall(), settings.maximumHold ?? .zero)
        guard let release = mail.envelope.options.release(accepted: now), release > now + longest else { return nil }
        return Reply(501, 5, 5, 4, "Mail is kept for at most \(longest.short) before it is sent (smtp.maximumHold)")
    }

    /// With the first of its kind, which was counted. Without limits nobody needs to know it so early.
    fileprivate func recognised(_ mail: RequestedMail) async -> RequestedMail {
        guard !mail.isCounted, !mail.key.limits.isEmpty else { return mail }
        var mail = mail
        mail.first = await host.first(
            of: mail.fingerprint, mail.envelope, user: mail.key.name, client: mail.client)
        mail.isCounted = mail.first != nil
        return mail
    }

    /// Counts all of these, which have one key, or none.
    fileprivate func admit(_ mails: [RequestedMail]) async -> (mails: [RequestedMail], refusal: Reply?) {
        var mails = mails
        for index in mails.indices {
            mails[index] = await recognised(mails[index])
            if let refusal = refusal(of: mails[index]) { return (mails, refusal) }
        }
        let new = mails.filter { !$0.isCounted }
        if let key = new.first?.key,
            let refusal = await host.hourly?.count(
                key.name, key.limits, messages: new.count,
                recipients: new.reduce(0) { $0 + $1.envelope.recipients.count })
        {
            return (mails, refusal)
        }
        for index in mails.indices { mails[index].isCounted = true }
        return (mails, nil)
    }

    /// - Parameter first: Its first piece, made already.
    func submit(_ mail: RequestedMail, first: [UInt8]) async -> RequestedMailAnswer {
        let mail = await recognised(mail)
        if let refusal = refusal(of: mail) { return RequestedMailAnswer(answer: .refused(refusal), messageID: "") }
        var envelope = mail.envelope
        let rewrite = rewrites.first(
            user: mail.key.name, sender: envelope.reversePath, client: mail.client, recipients: envelope.recipients)
        let collector = ContentCollector(
            maximumSize: settings.maximumMessageSize.bytes, headerFields: headerFields, malformed: .repair)
        let message = ArrivingMessage(.request, collector, envelope, self, rewrite: rewrite)
        defer { message.release(self) }
        var piece = first
        while !piece.isEmpty {
            var rest = piece[...]
            while !rest.isEmpty {
                let slice = rest.prefix(ArrivingMessage.slice)
                slice.withUnsafeBytes { message.feed(chunk: $0) }
                rest = rest.dropFirst(slice.count)
                await message.makeRoom(self)
            }
            // A short one was whole.
            piece = first.count < ArrivingMessage.slice ? [] : await host.reader.run(mail.next) ?? []
        }
        message.endChunks()
        let content: Submission.Content
        do throws(ArrivingMessage.Refusal) {
            let senders = PermittedSenders(mail.key.senders)
            content = try await message.end(envelope, user: mail.key.name, senders: senders, self)
        } catch {
            return RequestedMailAnswer(answer: .refused(error.reply), messageID: "")
        }
        let client = RequestingClient(mail.socket)
        defer { client?.release() }
        // Nobody hears the answer, and the same request may be here again already.
        let isGone = client?.isGone ?? false
        if let refusal = isGone ? .clientGone : await countReply(for: mail) {
            host.abort(content)
            return RequestedMailAnswer(answer: .refused(refusal), messageID: "")
        }
        var summary = message.summary
        envelope.smtputf8 = summary.hasInternationalizedField
        let id = host.allotMessageID()
        let trace = ReceivedField(
            application: mail.key.name, client: mail.client, hostname: settings.hostname, envelope: envelope,
            id: id.ulid,
            time: Clock.wall())
        if let sender = rewrite?.envelopeSender { envelope.reversePath = sender }
        summary.headerFields += mail.labels.map { Array((RequestedMail.labelField + $0).utf8) }
        var prefix: [UInt8] = []
        trace.appendPrefix(for: summary, to: &prefix)
        summary.name(by: trace)
        let incoming = IncomingMessage(
            id: id, envelope: envelope, content: content, prefix: prefix, summary: summary, digest: message.digest,
            fingerprint: mail.fingerprint, client: mail.client, user: mail.key.name)
        let answer: SubmissionAnswer
        if let first = mail.first {
            host.abort(content)
            answer = .queued(first)
        } else {
            client?.watch(on: host.loop) { [host] in host.feed(.submitterGone(id)) }
            answer = await incoming.submit(to: host, at: trace.time)
        }
        // Of a repeated message it is the first one's, made of its id in the same way.
        if !message.summary.hasMessageID, case .queued(let taken) = answer {
            summary.messageID = trace.messageID(of: taken)
        }
        return RequestedMailAnswer(answer: answer, messageID: String(decoding: summary.messageID, as: UTF8.self))
    }

    private func countReply(for mail: RequestedMail) async -> Reply? {
        guard !mail.isCounted else { return nil }
        return await host.hourly?.count(
            mail.key.name, mail.key.limits, recipients: mail.envelope.recipients.count)
    }
}

extension Reply {
    fileprivate static let clientGone = Reply(421, 4, 4, 2, "The client has hung up")
}

extension ContentSummary {
    /// By the `Message-ID` that a message without one gets, people look for it, too.
    mutating func name(by trace: ReceivedField) {
        if !hasMessageID { messageID = trace.messageID(of: MessageID(trace.id)) }
    }
}

extension ReceivedField {
    /// As `appendPrefix` writes it.
    fileprivate func messageID(of id: MessageID) -> [UInt8] {
        Array("<\(id)@".utf8) + messageIDDomain.map { $0 < 0x80 ? $0 : 0x5f } + [0x3e]
    }
}

extension RelayHandle {
    package var keys: SendingKeys { host.keys }

    /// Whether it would be taken now; nil when it would.
    package func refusal(of mail: RequestedMail) async -> Reply? {
        await onLoopAsync { host in host.server.map { $0.refusal(of: mail) } ?? .shuttingDown }
    }

    /// Before the messages of a request are handed in of which all are taken or none: why none is, or nil once they are counted.
    package func admit(_ mails: inout [RequestedMail]) async -> Reply? {
        let asked = mails
        let (admitted, refusal) = await onLoopAsync { host in
            await host.server?.admit(asked) ?? (asked, .shuttingDown)
        }
        mails = admitted
        return refusal
    }

    /// How long the key's next message has to wait for its limits; nil when it does not.
    package func wait(of key: SendingKey) async -> Duration? {
        await onLoop { [host] in host.hourly?.wait(of: key.name, key.limits) }
    }

    /// Returns once a majority of disks has it, or it is refused.
    package func submit(_ mail: RequestedMail) async -> RequestedMailAnswer {
        let first = mail.next() ?? []
        return await onLoopAsync { host in
            await host.server?.submit(mail, first: first)
                ?? RequestedMailAnswer(answer: .refused(.shuttingDown), messageID: "")
        }
    }

    /// Whoever asked for these did not hear that they were taken: asked for again, they are the same.
    package func answerWasLost(for messages: [MessageID]) async {
        await onLoop { [host] in for id in messages { host.feed(.submitterGone(id)) } }
    }
}
