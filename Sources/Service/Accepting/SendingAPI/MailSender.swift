internal import Configuration
internal import Logging
package import MailAPI
internal import MailEvents
internal import MailHistory
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission
internal import Tracking

/// Submits the messages of a parsed request, and answers retries with the first result.
struct MailSender: Sendable {
    typealias Results = [Result<AcceptedMail, RequestError>]

    /// An authenticated, parsed request.
    struct SendRequest: Sendable {
        let call: MailCall
        let key: SendingKey
        let clientAddress: String
        let time: WallTime
        /// Nil if tracking is disabled.
        let tracking: TrackingContext?
        /// The content digest of each message.
        var digests: [[UInt8]]
        /// The client's socket; nil for mail from SMTP.
        var socket: Int32?
        var idempotencyKey: String?
        /// For mail from SMTP with an idempotency key: its subject, which is part of its identity.
        var keyedSubject: [UInt8]?
        /// Whether the application chose the idempotency key itself (not its SDK), and so might reuse it for other content.
        var hasExplicitIdempotencyKey = false
        /// The envelope of mail from SMTP, whose options apply to every message.
        var envelope: Envelope?
        var receivedHeader: ReceivedField?
        /// The lower-case names of the header fields to remove.
        var headerNamesToRemove: [String] = []
        var followsSMTPAuthorRule = false
        /// See `RequestedMail.isAuthorized`.
        var isAuthorized: @Sendable () -> Bool = { true }

        /// Hashes all content, so it is slow for a large request.
        ///
        /// - Parameter needsDigests: False for a broadcast, whose cursor already prevents duplicates.
        init(
            _ call: MailCall, _ key: SendingKey, clientAddress: String, at time: WallTime, tracking: TrackingContext?,
            needsDigests: Bool = true
        ) throws(RequestError) {
            var call = call
            let defaults = tracking?.settings.defaults(for: key.name)
            try call.planTracking(defaults.map { TrackingDefaults(tracksOpens: $0.opens, tracksClicks: $0.clicks) })
            if tracking?.keys.isEmpty == true, call.messages.contains(where: { (try? $0.get().trackingPlan) != nil }) {
                throw RequestError(.notNow, "the key for tracking links is not available yet; try again")
            }
            (self.call, self.key, self.clientAddress, self.time, self.tracking) = (
                call, key, clientAddress, time, tracking
            )
            // Give test messages a different digest, so that a later real send is not answered with the test's stored response.
            digests = zip(needsDigests ? call.digests : call.messages.map { _ in [] }, call.messages).map {
                $0 + ((try? $1.get().isTest) == true ? Array("test".utf8) : [])
            }
        }

        /// The number of messages submitted at once. It is lower for large messages, so that other keys' mail is not held up.
        fileprivate var concurrency: Int {
            min(32, max(1, (4 << 20) / max(1, call.totalMessageBytes / max(1, call.copyCount))))
        }
    }

    struct Outcome: Sendable {
        /// The result of each message.
        var results: Results
        /// Every message that was queued, including all tracked copies.
        var queuedIDs: [MessageID] = []
        fileprivate var batchAttempt: UnkeyedBatchAttempt?
    }

    private static let idempotencyConflictError = RequestError(
        .otherContent, "this Idempotency-Key was already used for a request with different content")
    private static let requestInProgressError = RequestError(
        .notNow, "a request with this Idempotency-Key may be in progress on another node; try again")

    let pipeline: Pipeline
    let cluster: any SendingCluster
    let idempotencyLog: IdempotencyLog
    let threads: PerAPIKeyThreads
    let inFlightKeys = InFlightIdempotencyKeys()

    /// Submits the request's messages. Throws only if the request fails as a whole.
    func send(_ order: SendRequest) async throws(RequestError) -> Outcome {
        for warning in order.call.warnings {
            pipeline.log.log("request-warning", .warning, [.init("user", order.key.name), .init("reason", warning)])
        }
        guard !order.call.isTest else { return try await submit(order, identity: nil) }
        let digest = hexadecimal(SHA256.hash(order.digests.flatMap(\.self)))
        if let key = order.idempotencyKey { return Outcome(results: try await submit(order, key: key, digest: digest)) }
        guard order.call.copyCount > order.concurrency else {
            return try await submit(order, identity: nil)
        }
        let run = await UnkeyedBatchAttempt("\(order.key.name)\n\(digest)", idempotencyLog, cluster)
        var outcome = try await submit(order, identity: "run \(run.idempotencyToken)")
        guard !outcome.results.contains(where: { $0.failure?.isTransient == true }) else { return outcome }
        await run.complete()
        outcome.batchAttempt = run
        return outcome
    }

    /// Records that the client did not get the response, so that an identical request is treated as a retry.
    func reportLostResponse(_ outcome: Outcome) async {
        await outcome.batchAttempt?.reopen()
        await pipeline.reportLostResponse(for: outcome.queuedIDs)
    }

    /// Throws a conflict if a request with this idempotency key has sent mail.
    func requireUnused(_ idempotencyKey: String, of key: SendingKey) async throws(RequestError) {
        if await cluster.findStoredResponse(MailSender.storedName(of: idempotencyKey, key)) != nil {
            throw MailSender.idempotencyConflictError
        }
    }

    private static func storedName(of idempotencyKey: String, _ key: SendingKey, subject: [UInt8]? = nil) -> String {
        let name = Array("\(key.name)\n\(idempotencyKey)".utf8)
        return hexadecimal(SHA256.hash(subject.map { name + [0x0a] + $0 } ?? name))
    }

    private func submit(_ order: SendRequest, key: String, digest: String) async throws(RequestError) -> Results {
        // A claim needs a majority and a working disk. A node that only lacks space (452) can still replay a response.
        if order.hasExplicitIdempotencyKey, let refusal = await pipeline.admitMessage(), refusal.code != 452 {
            throw RequestError(refusal)
        }
        let name = MailSender.storedName(of: key, order.key, subject: order.keyedSubject)
        switch await inFlightKeys.begin(name, digest) {
        case .conflict: throw MailSender.idempotencyConflictError
        case .duplicate(let outcome): return try replay(outcome.get(), to: order)
        case .first: break
        }
        func attempt(_ known: StoredResponse?) async -> InFlightIdempotencyKeys.Outcome {
            do { return .success(try await submitOnce(order, name: name, digest: digest, known)) } catch {
                return .failure(error)
            }
        }
        // An idempotency key generated by an SDK is reused only after its first request has ended, so it needs no lock.
        let outcome =
            order.hasExplicitIdempotencyKey
            ? await cluster.withIdempotencyKeyClaim(on: name, attempt) ?? .failure(MailSender.requestInProgressError)
            : await attempt(nil)
        inFlightKeys.end(name, outcome)
        return try outcome.get()
    }

    /// - Parameters:
    ///   - name: The hash of the API key's name and the idempotency key.
    ///   - digest: The hash of the request's content.
    ///   - known: A response that a peer has stored under the name.
    private func submitOnce(_ order: SendRequest, name: String, digest: String, _ known: StoredResponse?)
        async throws(RequestError) -> Results
    {
        if let entry = await cluster.findStoredResponse(name) ?? known {
            guard entry.digest == digest else { throw MailSender.idempotencyConflictError }
            if let results = StoredResultsCodec.decode(entry.answer) { return try replay(results, to: order) }
        }
        let outcome = try await submit(order, identity: order.idempotencyKey)
        let results = outcome.results
        // A request that sent nothing leaves its key free for a corrected one.
        guard !outcome.queuedIDs.isEmpty, !results.contains(where: { $0.failure?.isTransient == true }) else {
            return results
        }
        let entry = StoredResponse(
            name: name, digest: digest, answer: StoredResultsCodec.encode(results), at: order.time)
        if await cluster.note(entry) { return results }
        idempotencyLog.add(entry)
        // Wait for replication only if the application chose the key, because only this entry can detect that the key is reused for
        // other content. The journals already recognise an identical retry on any node.
        let replication = Task(executorPreference: TaskPool.shared) { [cluster] in await cluster.replicate(entry) }
        if order.hasExplicitIdempotencyKey { await replication.value }
        return results
    }

    /// Answers a request with the results of an earlier one that had the same key and digest.
    ///
    /// The digest covers neither the route nor a batch's invalid entries, and cannot change between versions. So the earlier
    /// request may have had other entries, or may have been a batch although this request is all-or-nothing.
    private func replay(_ results: Results, to order: SendRequest) throws(RequestError) -> Results {
        // Over SMTP, only the subject is compared, as part of the stored name.
        guard order.envelope == nil else { return results }
        guard results.count == order.call.messages.count else { throw MailSender.idempotencyConflictError }
        let replayed = try zip(results, order.call.messages).map { result, message throws(RequestError) in
            switch (result, message) {
            case (.success(var accepted), .success(let mail)):
                accepted.to = mail.toHeaderText
                return Results.Element.success(accepted)
            case (.failure(let first), .failure(let error)) where first.kind == error.kind: return result
            // Replay the earlier failure, unless it was a parse error: this entry parsed, so then the two requests differ.
            case (.failure(let first), .success) where ![.malformed, .unknownTemplate].contains(first.kind):
                return result
            default: throw MailSender.idempotencyConflictError
            }
        }
        let errors = replayed.compactMap(\.failure)
        guard order.call.isAllOrNothing, let error = errors.first else { return replayed }
        // If some messages were accepted, report a conflict, because the error would imply that nothing was sent.
        throw errors.count == replayed.count ? error : MailSender.idempotencyConflictError
    }

    /// - Parameter identity: The key by which the journals deduplicate each message; nil to use only its content.
    private func submit(_ order: SendRequest, identity: String?) async throws(RequestError) -> Outcome {
        let call = order.call
        var failures = call.messages.map(\.failure)
        var batches = call.batchIDs
        if !batches.isEmpty {
            let closed = try await rejectMail(ofClosed: batches, in: order, &failures)
            batches.subtract(closed)
        }
        var copies = try await admit(MessageCopy.all(of: order, identity: identity), of: order, &failures)
        var accepted = [Results.Element?](repeating: nil, count: copies.count)
        // Submit in rank order, because later copies store the ids that were assigned to their predecessors.
        for rank in MessageCopy.SubmissionRank.allCases {
            let due = copies.indices.filter {
                copies[$0].submissionRank == rank && failures[copies[$0].entryIndex] == nil
            }
            for index in due { copies[index].inheritIDsFromPredecessors { try? accepted[$0]?.get() } }
            for (index, result) in zip(due, await submit(due.map { copies[$0] }, of: order)) {
                accepted[index] = result
                if let failure = result.failure { failures[copies[index].entryIndex] = failure }
            }
            if call.isAllOrNothing, failures.contains(where: { $0 != nil }) { break }
        }
        if !batches.isEmpty { await cancelMail(ofClosed: batches, in: order) }
        let queued = MessageCopy.recipientPositions(of: copies) { accepted[$0]?.messageID != nil }
        var results: Results = failures.enumerated().map { entry, failure in
            var error = failure ?? RequestError(.notNow, "the message was not submitted")
            error.queuedRecipients = queued[entry].map { [entry: $0] }
            return .failure(error)
        }
        var partial: RequestError?
        var suppressed = [[String]](repeating: [], count: results.count)
        for (copy, result) in zip(copies, accepted) {
            suppressed[copy.entryIndex] += (try? result?.get())?.suppressed ?? []
        }
        for case (let copy, .success(let mail)?) in zip(copies, accepted) {
            if let failure = failures[copy.entryIndex] {
                if failure.isTransient { partial = failure }
            } else if case .failure = results[copy.entryIndex] {
                // The result of an entry is that of its first copy.
                results[copy.entryIndex] = .success(
                    AcceptedMail(
                        id: mail.id, messageID: mail.messageID, to: copy.request.toHeaderText,
                        suppressed: suppressed[copy.entryIndex]))
            }
        }
        let outcome = Outcome(results: results, queuedIDs: accepted.compactMap { $0?.messageID })
        let errors = failures.compactMap(\.self)
        // A batch reports a result per entry, unless all entries failed transiently or one entry was only partly accepted.
        guard var failure = partial ?? errors.first,
            call.isAllOrNothing || partial != nil || errors.count(where: \.isTransient) == results.count
        else { return outcome }
        // Treat the response as lost, so that a retry of the request does not duplicate the messages that were accepted.
        await pipeline.reportLostResponse(for: outcome.queuedIDs)
        failure.queuedRecipients = queued.isEmpty ? nil : queued
        throw failure
    }

    /// Fails the entries that join a cancelled batch, and returns those batches.
    private func rejectMail(ofClosed batches: Set<String>, in order: SendRequest, _ failures: inout [RequestError?])
        async throws(RequestError) -> Set<String>
    {
        let closed = try await cluster.closedBatches(among: batches, of: order.key.name)
        for case (let index, .success(let mail)) in order.call.messages.enumerated() {
            guard let id = mail.batchID, closed.contains(id) else { continue }
            let error = RequestError(.refusedContent, "batch_id", "this batch was cancelled; use a new id")
            if order.call.isAllOrNothing { throw error }
            failures[index] = error
        }
        return closed
    }

    /// Repeats a cancellation that arrived during the request, because its search of the queue may have missed this mail.
    private func cancelMail(ofClosed batches: Set<String>, in order: SendRequest) async {
        do {
            for id in try await cluster.closedBatches(among: batches, of: order.key.name) {
                try await cluster.account(of: order.key, client: order.clientAddress).cancel(.batch(id))
            }
        } catch {
            // The mail is queued, so an error response would be wrong.
            let reason = "mail may have joined a cancelled batch: \(error)"
            pipeline.log.log("request-warning", .warning, [.init("user", order.key.name), .init("reason", reason)])
        }
    }

    /// Checks all-or-nothing groups of copies and counts them against the quota. A single message is checked on submission.
    private func admit(
        _ copies: [MessageCopy], of order: SendRequest, _ failures: inout [RequestError?]
    ) async throws(RequestError) -> [MessageCopy] {
        guard copies.count > 1 else { return copies }
        var copies = copies
        let entries = Dictionary(grouping: copies.indices.filter { !copies[$0].request.isTest }) {
            copies[$0].entryIndex
        }
        .sorted { $0.key < $1.key }.map(\.value)
        for indices in entries where indices.count > 1 && copies[indices[0]].request.needsUnsuppressedRecipient {
            var whole = copies[indices[0]].mail
            (whole.envelope.recipients, whole.needsUnsuppressedRecipient) = (
                copies[indices[0]].request.recipients, true
            )
            let preview = await pipeline.checkEnvelope(whole)
            guard let refusal = preview.refusal, preview.suppressedRecipients.count == indices.count else { continue }
            let error = await error(refusal, order.key, suppressed: preview.suppressedRecipients.map(\.address))
            if order.call.isAllOrNothing { throw error }
            failures[copies[indices[0]].entryIndex] = error
        }
        let groups = order.call.isAllOrNothing ? [entries.flatMap(\.self)] : entries
        for indices in groups where indices.count > 1 && failures[copies[indices[0]].entryIndex] == nil {
            var mails = indices.map { copies[$0].mail }
            if let (refusal, delay) = await pipeline.admit(&mails) {
                let error = await error(refusal, order.key, delay: delay)
                if order.call.isAllOrNothing { throw error }
                failures[copies[indices[0]].entryIndex] = error
            }
            for (index, mail) in zip(indices, mails) { copies[index].mail = mail }
        }
        return copies
    }

    /// Submits the copies concurrently, and returns the results in the same order.
    private func submit(_ copies: [MessageCopy], of order: SendRequest) async -> Results {
        if copies.count <= 1 { return copies.isEmpty ? [] : [await submit(copies[0], of: order)] }
        var results: Results = copies.map { _ in .failure(RequestError(.notNow, "the message was not submitted")) }
        await withTaskGroup(of: (Int, Results.Element).self) { [concurrency = order.concurrency] group in
            for (index, copy) in copies.enumerated() {
                if index >= concurrency, let (done, result) = await group.next() { results[done] = result }
                group.addTask { (index, await submit(copy, of: order)) }
            }
            for await (done, result) in group { results[done] = result }
        }
        return results
    }

    private func submit(_ copy: MessageCopy, of order: SendRequest) async -> Results.Element {
        do throws(RequestError) {
            guard !copy.request.isTest else {
                let preview = await pipeline.checkEnvelope(copy.mail)
                let suppressed = preview.suppressedRecipients.map(\.address)
                if let refusal = preview.refusal { throw await error(refusal, order.key, suppressed: suppressed) }
                var accepted = AcceptedMail(testOf: copy.request, suppressed: suppressed.map(\.description))
                // Mail from SMTP gets no test events, because its reply cannot return their `Message-ID`.
                if copy.request.recordsTestEvents, order.envelope == nil {
                    let events = copy.request.testEvents(id: await pipeline.allotMessageID(), user: order.key.name)
                    accepted.messageID = events.first?.message.messageID ?? accepted.messageID
                    await cluster.record(events)
                }
                return .success(accepted)
            }
            var result = try await composeAndSubmit(copy, of: order)
            var submissions = 1
            while result.answer.isNotStored, submissions < Admission.maximumSubmissions {
                // The node was cut off, and may have missed the key's removal.
                if let refusal = await pipeline.admit(.login) { throw RequestError(refusal) }
                result = try await composeAndSubmit(copy.repeated(), of: order)
                submissions += 1
            }
            switch result.answer {
            case .queued(let id):
                return .success(
                    AcceptedMail(
                        id: id.description, messageID: result.messageIDHeader, to: "",
                        suppressed: result.suppressedRecipients.map(\.description)))
            case .refused(let reply): throw await error(reply, order.key, suppressed: result.suppressedRecipients)
            }
        } catch {
            return .failure(error)
        }
    }

    private func composeAndSubmit(_ copy: MessageCopy, of order: SendRequest) async throws(RequestError)
        -> RequestedMailAnswer
    {
        guard copy.request.trackingPlan != nil, let context = order.tracking else {
            return await pipeline.submit(copy.mail)
        }
        let id = await pipeline.allotMessageID()
        let tracked =
            order.call.isQuickToCompose
            ? copy.composeTracked(as: id, context)
            : await threads.run(for: order.key.name) {
                copy.composeTracked(as: id, context, in: pipeline.spoolDirectory)
            }
        return await pipeline.submit(try tracked.get())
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
    var messageID: MessageID? { (try? get()).flatMap { ULID(text: $0.id) }.map { MessageID($0) } }
}

extension Result where Failure == RequestError {
    var failure: RequestError? { if case .failure(let error) = self { error } else { nil } }
}

extension RequestError {
    /// Whether the same request may succeed later.
    package var isTransient: Bool {
        switch kind {
        case .notNow, .tooFast: true
        default: false
        }
    }

    init(_ reply: Reply) {
        let enhanced = reply.enhanced.map { ($0.subject, $0.detail) } ?? (0, 0)
        let kind: Kind =
            switch (reply.code, enhanced.0, enhanced.1) {
            case (450, 7, 1): .tooFast(retryAfter: 60)
            case (400..<500, _, _): .notNow
            case (552, _, _), (_, 3, 4): .tooLarge
            case (530, _, _): .wrongKey
            case (553, _, _): .foreignSender
            case (_, 1, _), (_, 2, 1): .suppressedRecipient
            default: .refusedContent
            }
        self.init(kind, String(decoding: reply.text, as: UTF8.self).replacing(bytes: "\n", with: " "))
    }
}
