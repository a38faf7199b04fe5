internal import Crashes
internal import EventLoop
package import MailAPI
package import Node
internal import Platform
package import Primitives
internal import SMTP
package import Submission
internal import Synchronization
package import Templates

/// Composes the messages of a broadcast, and runs them through the same pipeline as the messages of API requests.
package struct BulkSender: Sendable {
    package struct Recipient: Sendable {
        let address: String
        let values: [(name: String, value: TemplateValue)]

        package init(_ address: String, _ values: [(name: String, value: TemplateValue)]) {
            (self.address, self.values) = (address, values)
        }
    }

    package enum Outcome: Sendable {
        /// The message is ready to be written to the broadcast's journal.
        case prepared(Submission)
        case suppressed
        case failed(reason: String)
        /// The recipient can be retried later. This is always the last outcome of a batch.
        case deferred(reason: String)
    }

    /// Broadcasts have their own threads, so that API requests never wait for a broadcast.
    private static let threads = PerAPIKeyThreads()
    /// The client address used in the `Received` header and for routing.
    private static let clientAddress = "127.0.0.1"

    private let mail: BulkMail
    private let key: SendingKey
    private let tracking: TrackingContext
    private let maximumSize: Int
    private let pipeline: Pipeline

    /// Throws if unsubscribe links cannot be generated.
    package init(_ mail: BulkMail, key: SendingKey, maximumSize: Int, _ pipeline: Pipeline)
        async throws(RequestError)
    {
        guard let tracking = await pipeline.trackingContext() else {
            throw RequestError(.malformed, "a broadcast needs unsubscribe links: set tracking.url in the configuration")
        }
        guard !tracking.keys.isEmpty else {
            throw RequestError(.notNow, "the key for unsubscribe links is not available yet; try again")
        }
        (self.mail, self.key, self.tracking, self.maximumSize) = (mail, key, tracking, maximumSize)
        self.pipeline = pipeline
    }

    /// Prepares messages for a prefix of `recipients`, which has at least one. The messages count against the key's limits.
    ///
    /// Throws if the message would be rejected for every recipient, so that a wrong setting does not fail the whole audience.
    package func prepare(_ recipients: [Recipient]) async throws(RequestError) -> [Outcome] {
        injectTrap(at: "rendering", ifNamedIn: recipients.map { Array($0.address.utf8) })
        let composed = await compose(recipients)
        var mails = composed.compactMap { try? $0.get() }
        // Request no delivery notifications: bounces appear in the broadcast's report instead of in the author's mailbox.
        for index in mails.indices { mails[index].envelope.options.set(RecipientOptions(notify: []), of: 0) }
        if let first = mails.first { try await checkSender(of: first, ignoringTransient: false) }
        var answers = await pipeline.prepare(mails)[...]
        var outcomes: [Outcome] = []
        for result in composed {
            if case .failure(let error) = result {
                outcomes.append(.failed(reason: error.textWithField))
                continue
            }
            guard let answer = answers.popFirst() else { break }
            if let submission = answer.preparedSubmission {
                outcomes.append(.prepared(submission))
            } else if case .refused(let reply) = answer.answer {
                let reason = String(decoding: reply.text, as: UTF8.self)
                if reply.isTransient { return outcomes + [.deferred(reason: reason)] }
                outcomes.append(answer.suppressedRecipients.isEmpty ? .failed(reason: reason) : .suppressed)
            }
        }
        return outcomes
    }

    /// Composes one message without sending it. Throws unless the key may send it.
    package func composeSample(to recipient: Recipient) async throws(RequestError) -> (htmlBytes: Int, isSigned: Bool) {
        let mail = try await compose([recipient])[0].get()
        try await checkSender(of: mail, ignoringTransient: true)
        let bytes = await BulkSender.threads.run(for: key.name) {
            EditableMessage(Array(AnyIterator(mail.nextChunk).joined())).bodies.first(where: \.isHTML)?.content.count
                ?? 0
        }
        return (bytes, await pipeline.hasSigningKey(mail.envelope.reversePath?.withASCIIDomain.domainKey ?? ""))
    }

    package func review(for recipient: Recipient) async -> Result<ContentReview, RequestError> {
        await BulkSender.threads.run(for: key.name) {
            Result { () throws(RequestError) in try mail.review(recipient.values) }
        }
    }

    /// Queues a test message as ordinary mail, outside the broadcast.
    package func sendTest(to recipient: Recipient) async throws(RequestError) -> MessageID {
        var mail = try await compose([recipient])[0].get()
        mail.retryIdentity = .digest(randomBytes(16))
        switch await pipeline.submit(mail).answer {
        case .queued(let id): return id
        case .refused(let reply): throw RequestError(reply)
        }
    }

    private func checkSender(of mail: RequestedMail, ignoringTransient: Bool) async throws(RequestError) {
        var mail = mail
        (mail.envelope.recipients, mail.needsUnsuppressedRecipient) = ([], false)
        guard let refusal = await pipeline.checkEnvelope(mail).refusal, !(ignoringTransient && refusal.isTransient)
        else {
            return
        }
        throw RequestError(refusal)
    }

    /// Composes messages on all cores, from the start of the list until the batch is full.
    private func compose(_ recipients: [Recipient]) async -> [Result<RequestedMail, RequestError>] {
        let (ids, batch) = (await pipeline.allotMessageIDs(recipients.count), Batch())
        await withDiscardingTaskGroup { group in
            for core in 0..<min(processorCount, recipients.count) {
                group.addTask {
                    await BulkSender.threads.run(for: "\(key.name) \(core)") {
                        while let index = batch.claimNextIndex(below: recipients.count) {
                            let result = Result { () throws(RequestError) in
                                try compose(recipients[index], as: ids[index])
                            }
                            batch.add(result, at: index)
                        }
                    }
                }
            }
        }
        return batch.results
    }

    private func compose(_ recipient: Recipient, as id: MessageID) throws(RequestError) -> Batch.Composed {
        let call = try mail.makeMailCall(to: recipient.address, recipient.values, maximumSize: maximumSize)
        let order = try MailSender.SendRequest(
            call, key, clientAddress: BulkSender.clientAddress, at: id.ulid.time, tracking: tracking,
            needsDigests: false)
        var copy = MessageCopy.all(of: order, identity: nil)[0]
        // A broadcast is not checked for loops.
        copy.mail.requestPart = nil
        var composed = try copy.composeTracked(as: id, tracking).get()
        composed.retryIdentity = .fromProducer
        return (composed, call.totalMessageBytes)
    }
}

/// Hands out the recipients of one batch to several threads, and collects their messages in order.
private final class Batch: Sendable {
    typealias Composed = (mail: RequestedMail, size: Int)

    private static let maximumBytes = 1 << 20

    /// The batch's deadline, so that a slow template does not delay a pause command or the key's other broadcasts.
    private let deadline = Clock.instant() + .milliseconds(500)
    private let state = Mutex((results: [Result<RequestedMail, RequestError>?](), bytes: 0))

    var results: [Result<RequestedMail, RequestError>] { state.withLock { $0.results.compactMap(\.self) } }

    /// The index of the next recipient to compose; nil once the batch is full. A batch has at least one recipient.
    func claimNextIndex(below count: Int) -> Int? {
        state.withLock { state in
            let index = state.results.count
            guard index < count, index == 0 || state.bytes < Batch.maximumBytes && Clock.instant() <= deadline else {
                return nil
            }
            state.results.append(nil)
            return index
        }
    }

    func add(_ result: Result<Composed, RequestError>, at index: Int) {
        state.withLock { state in
            state.results[index] = result.map(\.mail)
            if case .success(let composed) = result { state.bytes += composed.size }
        }
    }
}
