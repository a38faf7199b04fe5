internal import MailAPI
internal import MailHistory
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission

/// Submits the messages of a parsed request, and answers retries with the first result.
struct MailSender: Sendable {
    typealias Results = [Result<AcceptedMail, RequestError>]

    /// An authenticated, parsed request.
    struct Order: Sendable {
        let call: MailCall
        let key: SendingKey
        let client: String
        let time: WallTime
        /// One for each message.
        let digests: [[UInt8]]
        /// The client's socket; nil for mail from SMTP.
        var socket: Int32?
        var idempotencyKey: String?
        /// Whether the application chose the key, and may therefore reuse it for other content.
        var isKeyChosen = false
        /// Defaults for every message.
        var options = EnvelopeOptions()

        /// Reads all content, so it is slow for a large request.
        init(_ call: MailCall, _ key: SendingKey, client: String, at time: WallTime) {
            (self.call, self.key, self.client, self.time) = (call, key, client, time)
            // The stored response to a test entry must not answer a request that really sends it.
            digests = zip(call.digests, call.messages).map {
                $0 + ((try? $1.get().isTest) == true ? Array("test".utf8) : [])
            }
        }

        /// How many messages are submitted at once. Large ones take turns, so that other keys' mail gets to the disk between them.
        fileprivate var concurrency: Int {
            min(32, max(1, (4 << 20) / max(1, call.size / max(1, call.messages.count))))
        }
    }

    struct Outcome: Sendable {
        /// One for each message.
        var results: Results
        fileprivate var run: BatchRun?
    }

    private static let conflict = RequestError(
        .otherContent, "this Idempotency-Key was already used for a request with different content")
    /// Read on first use. Without the file, only the built-in types are guessed.
    private static let mediaTypes = MediaTypes(
        table: String(decoding: SmallFile.read("/etc/mime.types") ?? [], as: UTF8.self))

    let pipeline: Pipeline
    let cluster: any SendingCluster
    let idempotencyLog: IdempotencyLog
    let inFlight = InFlightIdempotencyKeys()

    /// Throws if the whole request fails.
    func send(_ order: Order) async throws(RequestError) -> Outcome {
        guard !order.call.isTest else { return Outcome(results: try await submit(order, identity: nil)) }
        let digest = hexadecimal(SHA256.hash(order.digests.flatMap(\.self)))
        if let key = order.idempotencyKey { return Outcome(results: try await submit(order, key: key, digest: digest)) }
        guard order.call.messages.count > order.concurrency else {
            return Outcome(results: try await submit(order, identity: nil))
        }
        let run = await BatchRun("\(order.key.name)\n\(digest)", idempotencyLog, cluster)
        let results = try await submit(order, identity: "run \(run.token)")
        guard !results.contains(where: { $0.failure?.isTransient == true }) else { return Outcome(results: results) }
        await run.complete()
        return Outcome(results: results, run: run)
    }

    /// The client did not get the response, so an identical request is a retry.
    func responseWasLost(_ outcome: Outcome) async {
        await outcome.run?.reopen()
        await pipeline.responseWasLost(for: outcome.results.compactMap(\.messageID))
    }

    private func submit(_ order: Order, key: String, digest: String) async throws(RequestError) -> Results {
        let name = hexadecimal(SHA256.hash(Array("\(order.key.name)\n\(key)".utf8)))
        switch await inFlight.begin(name, digest) {
        case .conflict: throw MailSender.conflict
        case .duplicate(let outcome): return try outcome.get()
        case .first: break
        }
        let outcome: InFlightIdempotencyKeys.Outcome
        do throws(RequestError) {
            outcome = .success(try await submitOnce(order, name: name, digest: digest))
        } catch {
            outcome = .failure(error)
        }
        inFlight.end(name, outcome)
        return try outcome.get()
    }

    /// - Parameters:
    ///   - name: The hash of the API key's name and the idempotency key.
    ///   - digest: The hash of the request's content.
    private func submitOnce(_ order: Order, name: String, digest: String) async throws(RequestError) -> Results {
        if let entry = await idempotencyLog.find(name) {
            guard entry.digest == digest else { throw MailSender.conflict }
            if let results = StoredAnswer.results(entry.answer) {
                return zip(results, order.call.messages).map { result, message in
                    guard case .success(var accepted) = result, case .success(let mail) = message else { return result }
                    accepted.to = mail.toText
                    return .success(accepted)
                }
            }
        }
        let results = try await submit(order, identity: order.idempotencyKey)
        guard !results.contains(where: { $0.failure?.isTransient == true }) else { return results }
        let entry = RequestLog.Entry(
            name: name, digest: digest, answer: StoredAnswer.text(results), at: order.time)
        await idempotencyLog.add([entry])
        // The journals already recognise a retry on any node. Only this entry detects a key that is reused for other content,
        // which can happen only if the application chose the key.
        let replication = Task(executorPreference: TaskPool.shared) { [cluster] in await cluster.replicate(entry) }
        if order.isKeyChosen { await replication.value }
        return results
    }

    /// - Parameter identity: The key by which the journals recognise each message; nil for its content alone.
    private func submit(_ order: Order, identity: String?) async throws(RequestError) -> Results {
        let call = order.call
        let attempt = identity ?? String(UInt64.random(in: 0 ... .max))
        var mails = call.messages.enumerated().map { index, mail in
            mail.map { mail in
                var requested = prepare(mail, at: index, of: order, identity: identity)
                // The response has one id for all copies, so cancelling that message must find the others.
                if call.isWhole, mail.isCopy, requested.envelope.options.hold != nil {
                    let name = hexadecimal(SHA256.hash(Array(attempt.utf8) + order.digests[0])).prefix(32)
                    requested.labels.append("batch_id=\(MailRequest.copiesBatchPrefix)\(name)")
                }
                return requested
            }
        }
        // A single message is checked when it is submitted.
        if call.isWhole, !call.isTest, mails.count > 1 {
            var all = try mails.map { mail throws(RequestError) in try mail.get() }
            if let (refusal, delay) = await pipeline.admit(&all) { throw await error(refusal, order.key, delay: delay) }
            mails = all.map { .success($0) }
        }
        let results = await submit(mails, of: order)
        let failures = results.compactMap(\.failure)
        // A batch reports each entry separately, unless all of them can be retried.
        guard let failure = failures.first, call.isWhole || failures.count(where: \.isTransient) == results.count else {
            return results
        }
        // A retry of the request must not duplicate the messages that were accepted.
        await pipeline.responseWasLost(for: results.compactMap(\.messageID))
        throw failure
    }

    private func prepare(_ mail: MailRequest, at index: Int, of order: Order, identity: String?) -> RequestedMail {
        var envelope = Envelope(reversePath: mail.sender, recipients: mail.recipients, body: .eightBit)
        envelope.options = order.options
        if let time = mail.sendAt, time > order.time { envelope.options.hold = .until(time) }
        if let delay = mail.delay { envelope.options.hold = .interval(UInt32(clamping: Int(delay.inSeconds))) }
        if mail.requiresTLS { envelope.options.tls = .required }
        envelope.options.priority = order.key.priority(requested: mail.priority ?? order.options.priority)
        let digest = order.digests[index] + withUnsafeBytes(of: UInt32(index).littleEndian) { Array($0) }
        var mail = mail
        mail.guessAttachmentTypes(from: MailSender.mediaTypes)
        let writer = LazyWriter(mail)
        var requested = RequestedMail(
            envelope, key: order.key, originators: mail.originators, client: order.client,
            identity: identity.map { .idempotencyKey(Array($0.utf8), digest: digest) } ?? .digest(digest),
            next: { writer.next() })
        requested.labels = mail.labels.map { "\($0.name)=\($0.value)" }
        requested.socket = order.socket
        requested.removedFields = mail.removedFields
        requested.needsUnsuppressedRecipient = mail.needsUnsuppressedRecipient
        if mail.bypass.bounces { requested.bypassed.insert(.bounce) }
        if mail.bypass.complaints { requested.bypassed.insert(.complaint) }
        return requested
    }

    /// The results are in the order of the request.
    private func submit(_ mails: [Result<RequestedMail, RequestError>], of order: Order) async -> Results {
        if mails.count == 1 { return [await submit(mails[0], at: 0, of: order)] }
        var results: Results = mails.map { _ in .failure(RequestError(.notNow, "the message was not submitted")) }
        await withTaskGroup(of: (Int, Results.Element).self) { group in
            for (index, mail) in mails.enumerated() {
                if index >= order.concurrency, let (done, result) = await group.next() { results[done] = result }
                group.addTask { (index, await submit(mail, at: index, of: order)) }
            }
            for await (done, result) in group { results[done] = result }
        }
        return results
    }

    private func submit(
        _ mail: Result<RequestedMail, RequestError>, at index: Int, of order: Order
    ) async -> Results.Element {
        do throws(RequestError) {
            let (mail, request) = (try mail.get(), try order.call.messages[index].get())
            guard !request.isTest else {
                let preview = await pipeline.preview(mail)
                let suppressed = preview.suppressed.map(\.address)
                if let refusal = preview.refusal { throw await error(refusal, order.key, suppressed: suppressed) }
                return .success(AcceptedMail(testOf: request, suppressed: suppressed.map(\.description)))
            }
            let result = await pipeline.submit(mail)
            switch result.answer {
            case .queued(let id):
                return .success(
                    AcceptedMail(
                        id: id.description, messageID: result.messageID, to: request.toText,
                        suppressed: result.suppressed.map(\.description)))
            case .refused(let reply): throw await error(reply, order.key, suppressed: result.suppressed)
            }
        } catch {
            return .failure(error)
        }
    }

    /// Converts the pipeline's SMTP reply to an HTTP error, and adds the retry delay if the key's quota is exhausted.
    private func error(_ reply: Reply, _ key: SendingKey, delay: Duration? = nil, suppressed: [Address] = []) async
        -> RequestError
    {
        var (error, delay) = (RequestError(reply), delay)
        if case .tooFast = error.kind, delay == nil { delay = await pipeline.quotaDelay(of: key) }
        if error.kind == .suppressedRecipient, !suppressed.isEmpty { error.addresses = suppressed.map(\.description) }
        if case .tooFast = error.kind, let delay {
            error.kind = .tooFast(retryAfter: max(1, Int(delay.inSeconds.rounded(.up))))
        }
        return error
    }
}

extension Result<AcceptedMail, RequestError> {
    /// Nil unless the message was queued.
    var messageID: MessageID? { (try? get()).flatMap { ULID(text: $0.id) }.map { MessageID($0) } }

    fileprivate var failure: RequestError? { if case .failure(let error) = self { error } else { nil } }
}

extension RequestError {
    /// Whether the same request may succeed later.
    fileprivate var isTransient: Bool {
        switch kind {
        case .notNow, .tooFast: true
        default: false
        }
    }

    fileprivate init(_ reply: Reply) {
        let enhanced = reply.enhanced.map { ($0.subject, $0.detail) } ?? (0, 0)
        let kind: Kind =
            switch (reply.code, enhanced.0, enhanced.1) {
            case (450, 7, 1): .tooFast(retryAfter: 60)
            case (400..<500, _, _): .notNow
            case (552, _, _), (_, 3, 4): .tooLarge
            case (553, _, _): .foreignSender
            case (_, 1, _), (_, 2, 1): .suppressedRecipient
            default: .refusedContent
            }
        self.init(kind, String(decoding: reply.text, as: UTF8.self).replacing(bytes: "\n", with: " "))
    }
}
