package import MailAPI
package import Node
package import Platform
package import Primitives
internal import SMTP
package import Submission
package import Templates

/// Composes the messages of a broadcast, and runs them through the pipeline like those of a request.
package struct BulkSender: Sendable {
    package struct Recipient: Sendable {
        let address: String
        let values: [(name: String, value: TemplateValue)]

        package init(_ address: String, _ values: [(name: String, value: TemplateValue)]) {
            (self.address, self.values) = (address, values)
        }
    }

    package enum Outcome: Sendable {
        /// Ready for the broadcast's journal.
        case prepared(Submission)
        case suppressed
        case failed(reason: String)
        /// The recipient can be tried again later. No outcome follows this one.
        case deferred(reason: String)
    }

    /// A batch ends once its messages have this many bytes.
    private static let batchBytes = 1 << 20
    /// What `Received` and routes take as the client's address.
    private static let client = "127.0.0.1"

    private let mail: BulkMail
    private let key: SendingKey
    private let tracking: TrackingContext
    private let maximumSize: Int
    private let pipeline: Pipeline
    private let thread: WorkThread

    /// Throws if no unsubscribe links can be made.
    ///
    /// - Parameter thread: Renders the messages.
    package init(_ mail: BulkMail, key: SendingKey, maximumSize: Int, _ pipeline: Pipeline, _ thread: WorkThread)
        async throws(RequestError)
    {
        guard let tracking = await pipeline.trackingContext() else {
            throw RequestError(.malformed, "a broadcast needs unsubscribe links: set tracking.url in the configuration")
        }
        guard !tracking.keys.isEmpty else {
            throw RequestError(.notNow, "the key for unsubscribe links is not available yet; try again")
        }
        (self.mail, self.key, self.tracking, self.maximumSize) = (mail, key, tracking, maximumSize)
        (self.pipeline, self.thread) = (pipeline, thread)
    }

    /// The outcomes of the first recipients: at least one, and as many as fit into a batch. They count against the key's limits.
    ///
    /// Throws if the message is rejected whoever it is for, so that a wrong setting does not use up the audience.
    package func prepare(_ recipients: [Recipient]) async throws(RequestError) -> [Outcome] {
        let composed = await compose(recipients)
        let mails = composed.compactMap { try? $0.get() }
        if let first = mails.first { try await checkSender(of: first, ignoringTransient: false) }
        var answers = await pipeline.prepare(mails)[...]
        var outcomes: [Outcome] = []
        for result in composed {
            if case .failure(let error) = result {
                outcomes.append(.failed(reason: error.sentence))
                continue
            }
            guard let answer = answers.popFirst() else { break }
            if let submission = answer.produced {
                outcomes.append(.prepared(submission))
            } else if case .refused(let reply) = answer.answer {
                let reason = String(decoding: reply.text, as: UTF8.self)
                if reply.isTransient { return outcomes + [.deferred(reason: reason)] }
                outcomes.append(answer.suppressed.isEmpty ? .failed(reason: reason) : .suppressed)
            }
        }
        return outcomes
    }

    /// Throws unless a message can be composed for one of these recipients, and the key may send it.
    ///
    /// - Returns: The names that the template prints and some of the recipients lack.
    package func check(_ recipients: [Recipient]) async throws(RequestError) -> [String] {
        let composed = await compose(recipients)
        if let first = composed.first(where: { (try? $0.get()) != nil }) ?? composed.first {
            try await checkSender(of: first.get(), ignoringTransient: true)
        }
        // A recipient whose values cannot be rendered is counted as failed when its turn comes.
        return await thread.run { Set(recipients.flatMap { (try? mail.missingNames(in: $0.values)) ?? [] }).sorted() }
    }

    /// Queues the message like any other.
    package func sendTest(to recipient: Recipient) async throws(RequestError) -> MessageID {
        var mail = try await compose([recipient])[0].get()
        mail.identity = .digest(randomBytes(16))
        switch await pipeline.submit(mail).answer {
        case .queued(let id): return id
        case .refused(let reply): throw RequestError(reply)
        }
    }

    private func checkSender(of mail: RequestedMail, ignoringTransient: Bool) async throws(RequestError) {
        var mail = mail
        (mail.envelope.recipients, mail.needsUnsuppressedRecipient) = ([], false)
        guard let refusal = await pipeline.preview(mail).refusal, !(ignoringTransient && refusal.isTransient) else {
            return
        }
        throw RequestError(refusal)
    }

    private func compose(_ recipients: [Recipient]) async -> [Result<RequestedMail, RequestError>] {
        let ids = await pipeline.allotMessageIDs(recipients.count)
        return await thread.run {
            var (results, bytes) = ([Result<RequestedMail, RequestError>](), 0)
            for (recipient, id) in zip(recipients, ids) where bytes < BulkSender.batchBytes {
                results.append(
                    Result { () throws(RequestError) in
                        let call = try mail.call(to: recipient.address, recipient.values, maximumSize: maximumSize)
                        bytes += call.size
                        let order = try MailSender.Order(
                            call, key, client: BulkSender.client, at: id.ulid.time, tracking: tracking)
                        var composed = try MessageCopy.all(of: order, identity: nil)[0].tracked(as: id, tracking).get()
                        composed.identity = .produced
                        return composed
                    })
            }
            return results
        }
    }
}
