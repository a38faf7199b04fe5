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
        let request: MailAPIRequest
        let key: SendingKey
        let socket: Int32?
        let idempotencyKey: String?
        /// One for each message.
        let digests: [[UInt8]]

        init(_ call: MailCall, _ request: MailAPIRequest, _ key: SendingKey, socket: Int32?, idempotencyKey: String?) {
            self.call = call
            self.request = request
            self.key = key
            self.socket = socket
            self.idempotencyKey = call.isTest ? nil : idempotencyKey
            // The stored response to a test entry must not answer a request that really sends it.
            digests = call.messages.enumerated().map { index, mail in
                ((try? mail.get().digest) ?? []) + (call.testEntries.contains(index) ? Array("test".utf8) : [])
            }
        }
    }

    /// How many messages of one request are submitted at once.
    private static let concurrency = 32
    private static let conflict = RequestError(
        .otherContent, "this Idempotency-Key was already used for a request with different content")
    /// Read on first use. Without the file, only the built-in types are guessed.
    private static let mediaTypes = MediaTypes(
        table: String(decoding: SmallFile.read("/etc/mime.types") ?? [], as: UTF8.self))

    let pipeline: Pipeline
    let cluster: any SendingCluster
    let idempotencyLog: IdempotencyLog
    let inFlight = InFlightIdempotencyKeys()

    /// Returns one result for each message, or throws if the whole request fails.
    func send(_ order: Order) async throws(RequestError) -> Results {
        guard let idempotencyKey = order.idempotencyKey else { return try await submit(order) }
        let name = hexadecimal(SHA256.hash(Array("\(order.key.name)\n\(idempotencyKey)".utf8)))
        let digest = hexadecimal(SHA256.hash(order.digests.flatMap(\.self)))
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
        let results = try await submit(order)
        guard !results.contains(where: { $0.failure?.isTransient == true }) else { return results }
        let entry = RequestLog.Entry(
            name: name, digest: digest, answer: StoredAnswer.text(results), at: order.request.time)
        await idempotencyLog.add([entry])
        // The journals already recognise a retry on any node. Only this entry detects a key that is reused for other content,
        // which can happen only if the application chose the key.
        let replication = Task(executorPreference: TaskPool.shared) { [cluster] in await cluster.replicate(entry) }
        if order.request.hasChosenName { await replication.value }
        return results
    }

    private func submit(_ order: Order) async throws(RequestError) -> Results {
        let call = order.call
        var mails = call.messages.indices.map { index in call.messages[index].map { prepare($0, at: index, of: order) }
        }
        // A single message is checked when it is submitted.
        if call.isWhole, !call.isTest, mails.count > 1 {
            var all = try mails.map { mail throws(RequestError) in try mail.get() }
            if let refusal = await pipeline.admit(&all) { throw await error(refusal, order.key) }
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

    private func prepare(_ mail: MailRequest, at index: Int, of order: Order) -> RequestedMail {
        var envelope = Envelope(reversePath: mail.sender, recipients: mail.recipients, body: .eightBit)
        if let time = mail.sendAt, time > order.request.time { envelope.options.hold = .until(time) }
        if let delay = mail.delay { envelope.options.hold = .interval(UInt32(clamping: Int(delay.inSeconds))) }
        if mail.requiresTLS { envelope.options.tls = .required }
        envelope.options.priority = order.key.priority(requested: mail.priority)
        let digest = order.digests[index] + withUnsafeBytes(of: UInt32(index).littleEndian) { Array($0) }
        var mail = mail
        mail.guessAttachmentTypes(from: MailSender.mediaTypes)
        let writer = LazyWriter(mail)
        var requested = RequestedMail(
            envelope, key: order.key, originators: mail.originators, client: order.request.client,
            identity: order.idempotencyKey.map { .idempotencyKey(Array($0.utf8), digest: digest) } ?? .digest(digest),
            next: { writer.next() })
        requested.labels = mail.labels.map { "\($0.name)=\($0.value)" }
        requested.socket = order.socket
        return requested
    }

    /// The results are in the order of the request.
    private func submit(_ mails: [Result<RequestedMail, RequestError>], of order: Order) async -> Results {
        if mails.count == 1 { return [await submit(mails[0], at: 0, of: order)] }
        var results: Results = mails.map { _ in .failure(RequestError(.notNow, "the message was not submitted")) }
        await withTaskGroup(of: (Int, Results.Element).self) { group in
            for (index, mail) in mails.enumerated() {
                if index >= MailSender.concurrency, let (done, result) = await group.next() { results[done] = result }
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
            let (mail, to) = (try mail.get(), try order.call.messages[index].get().toText)
            if order.call.isTest || order.call.testEntries.contains(index) {
                if let refusal = await pipeline.refusal(of: mail) { throw await error(refusal, order.key) }
                return .success(AcceptedMail(id: "test", messageID: "<test@baton>", to: to))
            }
            let result = await pipeline.submit(mail)
            switch result.answer {
            case .queued(let id): return .success(AcceptedMail(id: id.description, messageID: result.messageID, to: to))
            case .refused(let reply): throw await error(reply, order.key)
            }
        } catch {
            return .failure(error)
        }
    }

    /// Converts the pipeline's SMTP reply to an HTTP error, and adds the retry delay if the key's quota is exhausted.
    private func error(_ reply: Reply, _ key: SendingKey) async -> RequestError {
        var error = RequestError(reply)
        if case .tooFast = error.kind, let delay = await pipeline.quotaDelay(of: key) {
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
