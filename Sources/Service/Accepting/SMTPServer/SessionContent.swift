internal import Crashes
internal import Configuration
internal import EventLoop
internal import Node
internal import Primitives
internal import Routing
internal import SMTP
internal import Submission
internal import Synchronization

/// Receives a message, from the first byte of its content to the reply.
extension SMTPSession {
    private func makeArrivingMessage(_ envelope: Envelope) -> ArrivingMessage {
        reader.unfinishedContent = UnfinishedContent()
        let isReport = session.isForReportDomain(envelope)
        var collector = ContentCollector(
            maximumSize: session.maximumMessageSize, headerFields: isReport ? [] : server.pipeline.collectedFieldNames,
            body: envelope.body, malformedMailPolicy: session.mayRelay ? listener.malformed : .reject)
        // GMX sends bounces with overlong header lines.
        if isReport, listener.malformed == .repair { collector.tolerateLongHeaderLines() }
        return ArrivingMessage(
            isReport ? .report : .smtpMail, collector, envelope, in: server.pipeline,
            rewrite: isReport ? nil : matchingRewrite(envelope))
    }

    private func matchingRewrite(_ envelope: Envelope) -> Configuration.Rewrite? {
        server.pipeline.rewrites.matching(
            user: user, sender: envelope.reversePath, client: clientAddressText, recipients: envelope.recipients)
    }

    /// Receives the message after DATA.
    func collect(_ envelope: Envelope) async throws -> Reply {
        let message = makeArrivingMessage(envelope)
        defer { message.release() }
        try await receive(message, chunk: nil)
        return await accept(message, envelope)
    }

    /// Receives one BDAT chunk. Returns nil if it was accepted and more follow.
    func collect(_ chunk: ChunkHeader, _ envelope: Envelope) async throws -> Reply? {
        let message = partialChunkedMessage.take() ?? makeArrivingMessage(envelope)
        let answer: Reply?
        do {
            if chunk.byteCount > 0 {
                try await receive(message, chunk: chunk.byteCount)
                await message.spillToSpoolIfNeeded()
            }
            if chunk.isLast { message.endChunks() }
            answer = chunk.isLast ? await accept(message, envelope) : message.refusal
        } catch {
            message.release()
            throw error
        }
        if chunk.isLast || answer != nil {
            message.release()
        } else {
            partialChunkedMessage = message
        }
        return answer
    }

    /// Reads a BDAT chunk of this size or, without one, the content after DATA.
    private func receive(_ message: ArrivingMessage, chunk: UInt64?) async throws {
        let (reader, end, pipeline) = (reader, readDeadline, server.pipeline)
        (reader.message, reader.remainingChunkBytes) = (message, chunk)
        reader.activity = quarantine.activityScope.activity
        defer { reader.message = nil }
        do throws(ConnectionError) {
            while true {
                // Read untrusted clients on the session's own loop, because `closeIfSlowDuringOverload` checks their data rate there.
                let isComplete =
                    if isUntrusted || !connection.isPooled {
                        try await reader.receive(from: connection, until: end, pipeline)
                    } else {
                        try await connection.runOnSocketLoop { socket throws(ConnectionError) in
                            try await reader.receive(from: socket, until: end, pipeline)
                        }
                    }
                if isComplete { return }
                await message.spillToSpoolIfNeeded()
            }
        } catch {
            logUnfinishedMessage(after: error, isChunked: chunk != nil)
            try abortContentRead(after: error)
        }
    }

    /// Discards a message whose last chunk will not arrive.
    func abandonChunks() {
        partialChunkedMessage.take()?.release()
    }

    func discardBytes(_ count: UInt64) async throws {
        var rest = count
        while rest > 0 {
            if connection.input.isEmpty { try await readContent() }
            let consumed = Int(min(rest, UInt64(connection.input.count)))
            connection.input.consume(consumed)
            rest -= UInt64(consumed)
        }
    }

    private func readContent() async throws {
        do throws(ConnectionError) {
            try await reader.readContent(from: connection, until: readDeadline, server.pipeline)
        } catch {
            try abortContentRead(after: error)
        }
    }

    private func abortContentRead(after error: ConnectionError) throws {
        if error == .timedOut { try closeAsTooSlow(at: "content") }
        throw error
    }

    private func accept(_ message: ArrivingMessage, _ envelope: Envelope) async -> Reply {
        if let refusal = quarantine.refusal(ofMessageWithSize: message.receivedSize) { return refusal }
        // The node may have missed the login's removal, so it catches up first.
        if login != nil, let refusal = await server.node.admit(.login) { return refusal }
        let account = login == nil ? nil : validLogin()?.user
        if login != nil, account == nil { return .userRemoved }
        let senders = account.map { PermittedSenders($0.senders) }
        do throws(ArrivingMessage.Refusal) {
            try await message.validate(envelope)
            if session.isForReportDomain(envelope),
                case .inline(let report) = try await message.finishProcessing(envelope, user: user)
            {
                return await server.node.receive(report: report, envelope)
            }
            if account?.obeysProviderHeaders == true || needsSendingAPI(message, envelope),
                let reply = try await submitWithControlHeaders(of: message, envelope, account)
            {
                return reply
            }
        } catch {
            return error.reply
        }
        var quota = account.flatMap { Quota(user: $0.name, $0.limits) }
        var answer = await submit(message, envelope, senders, charging: &quota)
        var submissions = 1
        while answer.isNotStored, submissions < Admission.maximumSubmissions {
            if let refusal = await readmissionRefusal() { return refusal }
            answer = await submit(message, envelope, senders, charging: &quota)
            submissions += 1
        }
        switch answer {
        case .queued(let id): return .queued(id)
        case .refused(let reply): return reply
        }
    }

    /// Waits until the node can store the message. The node may have missed the login's removal, so it catches up first.
    private func readmissionRefusal() async -> Reply? {
        if let refusal = await server.node.admit(.message) { return refusal }
        guard login != nil else { return nil }
        if let refusal = await server.node.admit(.login) { return refusal }
        return validLogin() == nil ? .userRemoved : nil
    }

    /// - Parameter quota: Set to nil once the message is counted.
    private func submit(
        _ message: ArrivingMessage, _ envelope: Envelope, _ senders: PermittedSenders?, charging quota: inout Quota?
    ) async -> SubmissionAnswer {
        do {
            let content = try await message.finishProcessing(envelope, user: user, senders: senders)
            let time = Clock.wall()
            return await makeIncomingMessage(message, envelope, content, quota.take(), at: time)
                .submit(to: server.pipeline, at: time, from: connection)
        } catch {
            return .refused(error.reply)
        }
    }

    /// Whether the message must go through the sending API, for tracking or Baton's options. Never for bounces or untrusted mail.
    private func needsSendingAPI(_ message: ArrivingMessage, _ envelope: Envelope) -> Bool {
        let isTracked = server.pipeline.isTracked(user: user)
        return (isTracked || message.hasBatonOptionHeaders) && envelope.reversePath != nil && session.mayRelay
    }

    /// Submits the message through the sending API, and returns the reply. Nil if the message can take the normal SMTP path.
    private func submitWithControlHeaders(
        of message: ArrivingMessage, _ envelope: Envelope, _ account: User?
    ) async throws(ArrivingMessage.Refusal) -> Reply? {
        guard let handler = server.pipeline.controlHeaderHandler else {
            return Reply(451, 4, 3, 2, "Starting, try again")
        }
        let names =
            needsSendingAPI(message, envelope)
            ? nil : handler.controlHeaderNames(isTracking: server.pipeline.tracking.url != nil)
        guard let content = try await message.content(ifHeaderHas: names, envelope) else { return nil }
        var envelope = envelope
        server.qualifyPostmaster(in: &envelope)
        login?.applyPriority(to: &envelope)
        var mail = MailWithControlHeaders(
            content, headerSize: message.summary.headerSize, envelope, by: account, client: clientAddressText,
            receivedField: ReceivedField(
                session: session, envelope: envelope, id: ULID(high: 0, low: 0), time: Clock.wall()),
            maximumSize: Int(clamping: session.maximumMessageSize),
            idempotencyHeaderName: server.settings.idempotencyHeader.lowercased())
        if let login {
            let (server, host) = (server, self.client.host)
            mail.isAuthorized = { server.logins.validated(login, from: host) != nil }
        }
        let client = ClientPresence()
        connection.whenPeerEnds = { client.isGone.store(true, ordering: .relaxed) }
        defer { connection.whenPeerEnds = nil }
        switch await handler.submit(mail, isClientGone: { client.isGone.load(ordering: .relaxed) }) {
        case .answered(.queued(let id)): return .queued(id)
        case .answered(.refused(let reply)): return reply
        case .partlyQueued(let reply, let refused):
            unqueuedRecipients = refused
            return reply
        case .untracked(let storedFields):
            if login != nil, validLogin() == nil { return .userRemoved }
            message.replaceOptionHeaders(with: storedFields)
            return nil
        }
    }

    private func makeIncomingMessage(
        _ message: ArrivingMessage, _ envelope: Envelope, _ content: Submission.Content, _ quota: Quota?,
        at time: WallTime
    ) -> PendingSubmission {
        var summary = message.summary
        if !server.settings.addMissingHeaders {
            summary.hasDate = true
            summary.hasMessageID = true
        }
        let id = server.node.allotMessageID()
        let trace = ReceivedField(session: session, envelope: envelope, id: id.ulid, time: time)
        var prefix: [UInt8] = []
        trace.appendGeneratedFields(for: summary, hidesClient: server.pipeline.settings.hideClient, to: &prefix)
        summary.assignMissingMessageID(by: trace)
        var envelope = envelope
        server.qualifyPostmaster(in: &envelope)
        login?.applyPriority(to: &envelope)
        if let sender = matchingRewrite(envelope)?.envelopeSender {
            envelope.reversePath = envelope.reversePath.map(sender.completed)
        }
        // Many clients declare SMTPUTF8 for every message. The flag is kept only for a header that needs it.
        envelope.smtputf8 =
            summary.hasInternationalizedField
            && (envelope.smtputf8 || envelope.reversePath?.isInternationalized == true
                || envelope.recipients.contains(where: \.isInternationalized))
        if summary.isTLSOptional, envelope.options.tls == nil { envelope.options.tls = .optional }
        return PendingSubmission(
            id: id, envelope: envelope, content: content, prefix: prefix, summary: summary, digest: message.dkimDigest,
            fingerprint: message.fingerprint, client: clientAddressText, helo: session.hello?.name ?? [],
            tls: connection.tls?.protocolVersion ?? "", user: user, quota: quota)
    }
}

private final class ClientPresence: Sendable {
    let isGone = Atomic(false)
}

extension SMTPServer {
    /// Replaces a bare `postmaster` recipient with the configured address (RFC 5321 §4.5.1).
    fileprivate func qualifyPostmaster(in envelope: inout Envelope) {
        guard !envelope.recipients.allSatisfy(\.hasDomain), !settings.postmaster.isEmpty else { return }
        let postmaster = Address(parsed: Array(settings.postmaster.utf8))
        envelope.recipients = envelope.recipients.map { $0.hasDomain ? $0 : postmaster }
    }
}

extension Reply {
    fileprivate static func queued(_ id: MessageID) -> Reply {
        var text: [UInt8] = []
        text.reserveCapacity(40)
        text.append(contentsOf: "Ok: queued as ".utf8)
        id.ulid.append(to: &text)
        return Reply(250, EnhancedCode(2, 0, 0), text: text)
    }
}
