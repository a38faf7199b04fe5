internal import Authentication
package import Configuration
internal import EventLoop
internal import Journal
package import Node
internal import Platform
package import Primitives
internal import Routing
package import SMTP
internal import Synchronization
package import Tracking

package struct RequestedMailAnswer: Sendable {
    package var answer: SubmissionAnswer
    package var messageIDHeader = ""
    /// The recipients who are suppressed or unsubscribed.
    package var suppressedRecipients: [Address] = []
    /// A message from a producer, such as a broadcast, that has passed all checks but is not queued yet.
    package var preparedSubmission: Submission?
    /// The DKIM digest of `preparedSubmission`; nil unless that message is to be signed.
    var dkimDigest: DKIMSigningInput?
}

/// The result of the checks that an SMTP session makes at MAIL and RCPT.
package struct EnvelopeCheckResult: Sendable {
    package var refusal: Reply?
    /// The suppressed recipients in the order of the envelope, and then the unsubscribed ones.
    package var suppressedRecipients: [(address: Address, reply: Reply)] = []
    var bypassesListUnsubscribes = false
}

package struct TrackingContext: Sendable {
    package var url: String
    package var keys: TrackingKeys
    package var settings: Configuration.Tracking
}

/// The entry points for mail submitted over HTTP. They can be called from any thread.
extension Pipeline {
    /// Waits while the node cannot admit the client and soon may. Returns the rejection, or nil.
    package func admit(_ need: Admission.Need) async -> Reply? { await loop.perform { await self.node.admit(need) } }

    /// Waits while the node cannot store a message and soon may. Returns the rejection, or nil.
    package func admitMessage() async -> Reply? { await loop.perform { await self.node.admitMessage() } }

    /// Checks the message's sender and recipients as `submit` would, but queues nothing and charges no quota.
    package func checkEnvelope(_ mail: RequestedMail) async -> EnvelopeCheckResult {
        await loop.perform { await self.check(mail) }
    }

    /// Checks the messages of an all-or-nothing request, and counts them against their key's quota.
    ///
    /// - Returns: The rejection, and how long it takes until the quota has room for all messages.
    package func admit(_ mails: inout [RequestedMail]) async -> (refusal: Reply, delay: Duration?)? {
        let rejection: (Reply, Duration?)?
        (mails, rejection) = await loop.perform { [mails] in await self.checkAndChargeQuota(mails) }
        return rejection
    }

    /// Returns once the message is committed or rejected.
    package func submit(_ mail: RequestedMail) async -> RequestedMailAnswer {
        let first = mail.nextChunk() ?? []
        return await loop.perform { await self.receive(mail, startingWith: first) }
    }

    /// Processes a producer's messages without enqueuing them, and stops after the first temporary rejection.
    package func prepare(_ mails: [RequestedMail]) async -> [RequestedMailAnswer] {
        await loop.perform { await self.receiveAndSign(mails) }
    }

    package func allotMessageIDs(_ count: Int) async -> [MessageID] {
        await loop.perform { (0..<count).map { _ in self.node.allotMessageID() } }
    }

    package func allotMessageID() async -> MessageID { await loop.perform { self.node.allotMessageID() } }

    /// Nil unless tracking is configured .
    package func trackingContext() async -> TrackingContext? {
        // Most clusters do not track, and their requests need not wait for the loop.
        guard isTrackingConfigured.load(ordering: .relaxed) else { return nil }
        return await loop.perform {
            guard let url = self.tracking.url else { return nil }
            return TrackingContext(url: url, keys: self.node.trackingKeys, settings: self.tracking)
        }
    }

    /// Whether mail from this author gets a DKIM signature.
    package func hasSigningKey(_ author: String) async -> Bool {
        await loop.perform { !self.signer.keys.keys(for: author).isEmpty }
    }

    /// How long until the key's quota allows another message; nil if it does now.
    package func quotaDelay(of key: SendingKey) async -> Duration? {
        await loop.perform {
            guard let quota = key.quota, case .wait(let time) = self.node.check(quota) else { return nil }
            return time
        }
    }

    /// Reports that the client missed the response for these messages, so that an identical request counts as a retry.
    package func reportLostResponse(for messages: [MessageID]) async {
        await loop.perform { for id in messages { self.node.reportClientMissedReply(id) } }
    }

    // MARK: On the loop

    /// Each message is signed while the next ones are received, so that the signers do not wait for the loop.
    private func receiveAndSign(_ mails: [RequestedMail]) async -> [RequestedMailAnswer] {
        await withTaskGroup(of: (Int, Submission?).self) { group in
            var answers: [RequestedMailAnswer] = []
            var pendingCount = 0
            for (index, mail) in mails.enumerated() {
                let answer = await receive(mail, startingWith: mail.nextChunk() ?? [])
                answers.append(answer)
                if case .refused(let reply) = answer.answer, reply.isTransient { break }
                guard answer.dkimDigest != nil else { continue }
                // Limit the pending signatures to two per core: that keeps every core busy, and other mail has few to wait behind.
                if pendingCount >= 2 * processorCount, let (done, signed) = await group.next() {
                    answers[done].preparedSubmission = signed
                    pendingCount -= 1
                }
                // The child task inherits this task's executor preference, and so runs on the loop.
                group.addTask { (index, await self.signed(answer)) }
                pendingCount += 1
            }
            for await (done, signed) in group { answers[done].preparedSubmission = signed }
            return answers
        }
    }

    private func signed(_ answer: RequestedMailAnswer) async -> Submission? {
        guard let mail = answer.preparedSubmission, let digest = answer.dkimDigest else {
            return answer.preparedSubmission
        }
        return mail.replacing(
            prefix: await signer.prependingSignatures(mail.addedHeaders, digest, mail.id, at: Clock.wall()))
    }

    private func check(_ mail: RequestedMail) async -> EnvelopeCheckResult {
        if mail.originalMessageID != nil { return EnvelopeCheckResult() }
        if let refusal = await admissionRefusal(of: mail) { return EnvelopeCheckResult(refusal: refusal) }
        let keys = mail.envelope.recipients.prefix(settings.maximumRecipients).flatMap { node.suppressionKeys(of: $0) }
        let stored = keys.isEmpty ? SuppressionLookupResult() : await node.lookUpSuppressions(keys)
        var result = EnvelopeCheckResult(refusal: refusal(of: mail))
        guard result.refusal == nil else { return result }
        for address in mail.envelope.recipients {
            guard let entry = node.suppression(of: address, stored: stored),
                !(mail.bypassedSuppressionCauses.contains(entry.cause) && entry.isCaused(by: mail.key.name)),
                !(entry.isAutomatic && isRedirected(address))
            else { continue }
            result.suppressedRecipients.append((address, entry.refusal(for: mail.key.name)))
        }
        if mail.needsUnsuppressedRecipient, result.suppressedRecipients.count == mail.envelope.recipients.count {
            result.refusal = result.suppressedRecipients.first?.reply
        }
        // A producer has checked its recipients' consent already.
        guard !mail.isFromProducer else { return result }
        guard let list = mail.storedFields.first(where: { $0.field == .list })?.value else {
            result.bypassesListUnsubscribes = await bypassesUnsubscribesOfAllRecipients(mail)
            return result
        }
        let suppressed = Set(result.suppressedRecipients.map(\.address))
        for address in mail.envelope.recipients where !suppressed.contains(address) {
            let consent = await node.consent(of: address, toList: list, user: mail.key.name)
            if mail.bypassedConsentStates.contains(consent) {
                result.bypassesListUnsubscribes = true
            } else if consent != .given {
                result.suppressedRecipients.append((address, Unsubscription.refusal))
            }
        }
        return result
    }

    /// For mail without a list, to which unsubscribes apply if its header turns out to have `List-Unsubscribe`.
    private func bypassesUnsubscribesOfAllRecipients(_ mail: RequestedMail) async -> Bool {
        guard !mail.bypassedConsentStates.isEmpty else { return false }
        for address in mail.envelope.recipients {
            let consent = await node.consent(of: address, toList: MailingList.wildcardName, user: mail.key.name)
            guard consent == .given || mail.bypassedConsentStates.contains(consent) else { return false }
        }
        return true
    }

    /// A producer tries again later, so only a client's mail waits.
    private func admissionRefusal(of mail: RequestedMail) async -> Reply? {
        if isDraining { return .shuttingDown }
        if mail.isFromProducer { return node.readinessRefusal() }
        if let refusal = await node.admitMessage() { return refusal }
        return mail.isAuthorized() ? nil : Reply(530, 5, 7, 0, "The key \(mail.key.name) is no longer valid")
    }

    private func refusal(of mail: RequestedMail) -> Reply? {
        let (sender, senders) = (mail.envelope.reversePath, PermittedSenders(mail.key.senders))
        if let sender, !senders.contains(sender) {
            return Reply(553, 5, 7, 1, "The key \(mail.key.name) may not send as \(sender.description.printableASCII)")
        }
        if !mail.usesForeignFromSetting,
            let refusal = senders.rejection(of: mail.originators, by: "The key \(mail.key.name)")
        {
            return refusal
        }
        if let sender, let refusal = senderDomainRefusal(for: sender) { return refusal }
        if let refusal = node.suspensionReply(forSender: sender, user: mail.key.name) { return refusal }
        if let refusal = mail.unchargedQuota?.check(on: node) { return refusal }
        guard mail.envelope.recipients.count <= settings.maximumRecipients else {
            return Reply(550, 5, 5, 3, "A message can have at most \(settings.maximumRecipients) recipients")
        }
        for recipient in mail.envelope.recipients {
            if let refusal = node.suspensionReply(to: recipient) ?? recipientPolicyRefusal(for: recipient) {
                return refusal
            }
        }
        let (now, longest) = (Clock.wall(), settings.maximumHold ?? .zero)
        guard let release = mail.envelope.options.releaseTime(accepted: now), release > now + longest else {
            return nil
        }
        // Until a majority of nodes has confirmed this node's clock, an absolute date is not checked against `smtp.maximumHold`.
        if case .until = mail.envelope.options.hold, longest > .zero, Clock.agreedWall() == nil { return nil }
        return Reply(501, 5, 5, 4, "Mail can be scheduled at most \(longest.shortDescription) ahead (smtp.maximumHold)")
    }

    /// Marks a retry, so that it is not charged to the quota twice. Without a quota, the node detects the retry at submission.
    private func markingRetry(_ mail: RequestedMail) async -> RequestedMail {
        guard mail.unchargedQuota != nil, let fingerprint = mail.fingerprint else { return mail }
        var mail = mail
        mail.originalMessageID = await node.originalMessageID(
            of: fingerprint, mail.envelope, user: mail.key.name, client: mail.client)
        mail.isQuotaCharged = mail.originalMessageID != nil
        return mail
    }

    private func checkAndChargeQuota(_ mails: [RequestedMail]) async -> ([RequestedMail], (Reply, Duration?)?) {
        var mails = mails
        for index in mails.indices {
            mails[index] = await markingRetry(mails[index])
            if let refusal = await check(mails[index]).refusal { return (mails, (refusal, nil)) }
        }
        let new = mails.filter { !$0.isQuotaCharged }
        let recipients = new.reduce(0) { $0 + $1.envelope.recipients.count }
        if let quota = new.first?.key.quota {
            let result = await node.charge(quota, messages: new.count, recipients: recipients)
            let delay: Duration? = if case .wait(let time) = result { time } else { nil }
            if let refusal = quota.reply(result, recipients: recipients) { return (mails, (refusal, delay)) }
        }
        for index in mails.indices { mails[index].isQuotaCharged = true }
        return (mails, nil)
    }

    private func receive(_ mail: RequestedMail, startingWith first: [UInt8]) async -> RequestedMailAnswer {
        var mail = await markingRetry(mail)
        let checked = await check(mail)
        if checked.bypassesListUnsubscribes {
            mail.storedFields.removeAll { $0.field == .list }
            mail.isExemptFromUnsubscribes = true
        }
        if mail.bypassedSuppressionCauses.contains(.complaint) { mail.storedFields.append((.bypass, "")) }
        // Do not bounce unsubscribed recipients yet: each delivery attempt checks the unsubscribes again.
        let bounced = checked.suppressedRecipients.filter { $0.reply != Unsubscription.refusal }
        var answer =
            if let refusal = checked.refusal {
                RequestedMailAnswer(answer: .refused(refusal))
            } else {
                await receive(
                    mail, startingWith: first, suppressed: Dictionary(bounced.map { ($0, $1) }) { $1 })
            }
        answer.suppressedRecipients = checked.suppressedRecipients.map(\.address)
        return answer
    }

    private func receive(
        _ mail: RequestedMail, startingWith first: [UInt8], suppressed: [Address: Reply]
    ) async -> RequestedMailAnswer {
        let envelope = mail.envelope
        let rewrite = rewrites.matching(
            user: mail.key.name, sender: envelope.reversePath, client: mail.client, recipients: envelope.recipients)
        let collector = ContentCollector(
            maximumSize: settings.maximumMessageSize.bytes, headerFields: collectedFieldNames,
            malformedMailPolicy: .repair)
        let message = ArrivingMessage(
            .httpRequest, collector, envelope, in: self, rewrite: rewrite,
            removing: mail.removedFieldNames.map { Array($0.utf8) })
        (message.usesForeignFromSetting, message.staysInMemory) = (mail.usesForeignFromSetting, mail.isFromProducer)
        defer { message.release() }
        var piece = first
        while !piece.isEmpty {
            await message.receive(piece)
            // A short first piece is the whole message.
            piece = first.count < ArrivingMessage.maximumFeedSize ? [] : await composerThread.run(mail.nextChunk) ?? []
        }
        message.endChunks()
        do throws(ArrivingMessage.Refusal) {
            // An empty name means a trusted SMTP client that did not log in, which may use any sender.
            let senders = mail.key.name.isEmpty ? nil : PermittedSenders(mail.key.senders)
            let content = try await message.finishProcessing(envelope, user: mail.key.name, senders: senders)
            return await enqueue(
                mail, message, content, rewrittenSender: rewrite?.envelopeSender, suppressed: suppressed)
        } catch {
            return RequestedMailAnswer(answer: .refused(error.reply))
        }
    }

    private func enqueue(
        _ mail: RequestedMail, _ message: ArrivingMessage, _ content: Submission.Content, rewrittenSender: Address?,
        suppressed: [Address: Reply]
    ) async -> RequestedMailAnswer {
        let client = ClientDisconnectWatch(mail.clientSocket)
        defer { client?.release() }
        // Reject the message if the client has disconnected, because it may already have sent a retry.
        if let refusal = client?.isDisconnected == true
            ? .clientGone : await mail.unchargedQuota?.charge(recipients: mail.envelope.recipients.count, on: node)
        {
            node.abort(content)
            return RequestedMailAnswer(answer: .refused(refusal))
        }
        var (summary, envelope) = (message.summary, mail.envelope)
        envelope.smtputf8 = summary.hasInternationalizedField
        let id = mail.id ?? node.allotMessageID()
        var trace = ReceivedField(
            application: mail.key.name, client: mail.client, hostname: settings.hostname, envelope: envelope,
            id: id.ulid, time: Clock.wall())
        if var session = mail.receivedField {
            (session.id, session.recipient, session.time) = (trace.id, trace.recipient, trace.time)
            session.messageIDDomain = trace.messageIDDomain
            trace = session
        }
        if let rewrittenSender { envelope.reversePath = envelope.reversePath.map(rewrittenSender.completed) }
        if mail.isExemptFromUnsubscribes {
            summary.headerFields.removeAll { StoredField.unsubscribable.occurs(in: [$0]) }
        }
        summary.headerFields += mail.storedFields.map {
            $0.field.encodedField($0.value)
        }
        if mail.receivedField == nil, !mail.isFromProducer,
            !(mail.key.terms?.bounceMail ?? !node.hasBounceWebhook(of: mail.key.name))
        {
            summary.headerFields.append(StoredField.silent.encodedField(""))
        }
        var prefix: [UInt8] = []
        trace.appendGeneratedFields(for: summary, hidesClient: settings.hideClient, to: &prefix)
        summary.assignMissingMessageID(by: trace)
        let answer: SubmissionAnswer
        if let original = mail.originalMessageID {
            node.abort(content)
            answer = .queued(original)
        } else {
            client?.watch(on: loop) { [node] in node.reportClientMissedReply(id) }
            let incoming = PendingSubmission(
                id: id, envelope: envelope, content: content, prefix: prefix, summary: summary,
                digest: message.dkimDigest,
                fingerprint: mail.fingerprint, client: mail.client, helo: mail.receivedField?.hello ?? [],
                tls: mail.receivedField?.tls.map { String(decoding: $0.version, as: UTF8.self) } ?? "",
                user: mail.key.name,
                suppressedRecipients: suppressed, requestPart: mail.requestPart
            )
            if mail.isFromProducer {
                do {
                    return RequestedMailAnswer(
                        answer: .queued(id), preparedSubmission: try await incoming.prepared(in: self),
                        dkimDigest: message.dkimDigest)
                } catch {
                    return RequestedMailAnswer(answer: .refused(error.reply))
                }
            }
            answer = await incoming.submit(to: self, at: trace.time)
        }
        // A retry reports the original's generated Message-ID.
        if !message.summary.hasMessageID, case .queued(let accepted) = answer {
            summary.messageID = trace.messageID(of: accepted)
        }
        return RequestedMailAnswer(answer: answer, messageIDHeader: String(decoding: summary.messageID, as: UTF8.self))
    }
}

extension Reply {
    package static let clientGone = Reply(421, 4, 4, 2, "The client disconnected")
}
