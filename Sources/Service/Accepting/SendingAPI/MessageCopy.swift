internal import EventLoop
internal import Journal
internal import MailAPI
internal import MailEvents
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission
internal import Tracking

/// One message to queue: an entry of a request, or one recipient's copy of a tracked entry.
struct MessageCopy: Sendable {
    /// The order of submission.
    enum SubmissionRank: CaseIterable {
        /// The copy whose id is returned in the response.
        case returnedInResponse
        /// The first copy of any other entry. The response does not contain its id.
        case firstOfEntry
        case other
    }

    /// The system's MIME types, loaded on first use. Without the file, only the built-in types are known.
    private static let mediaTypes = MediaTypes(
        table: String(decoding: SmallFile.read("/etc/mime.types") ?? [], as: UTF8.self))

    /// The index of the copy's entry in `MailCall.messages`.
    let entryIndex: Int
    let request: MailRequest
    var mail: RequestedMail
    private(set) var submissionRank = SubmissionRank.returnedInResponse
    /// Indexes of two earlier copies: the one whose id the response returns, and the first copy of the same entry.
    private var predecessorIndices: (answered: Int, first: Int) = (0, 0)
    /// All copies of an entry share one `Message-ID`, as they would without tracking.
    private var messageID: String?

    /// Returns the copies of all valid entries, in order.
    static func all(of order: MailSender.SendRequest, identity: String?) -> [MessageCopy] {
        lazy var attempt = identity ?? String(UInt64.random(in: 0 ... .max))
        lazy var part = LoopDetectionContext(of: .random(in: 0 ... .max))
        let isBulk = order.call.recipientCount >= BulkMailDetector.bulkRecipientThreshold
        var copies: [MessageCopy] = []
        let positions = Dictionary(zip(order.envelope?.recipients ?? [], 0...)) { first, _ in first }
        for case (let entry, .success(var request)) in order.call.messages.enumerated() {
            request.guessAttachmentTypes(from: MessageCopy.mediaTypes)
            let labels = request.storedLabels
            let sharesID = order.call.isAllOrNothing && request.isPersonalizedCopy
            let isSplit = request.trackingPlan != nil && !request.isTest
            let groups = isSplit ? request.recipients.map { [$0] } : [request.recipients]
            let predecessors = (answered: sharesID ? 0 : copies.count, first: copies.count)
            for recipients in groups {
                let options = order.envelope?.options.selectingRecipients(recipients.lazy.map { positions[$0] ?? .max })
                var copy = MessageCopy(request, at: entry, to: recipients, options, of: order, identity: identity)
                copy.mail.storedFields = labels + copy.mail.storedFields
                if isBulk { copy.mail.storedFields.append((.bulk, "")) }
                if isSplit || order.call.messages.count > 1 { copy.mail.requestPart = part }
                copy.mail.requestPart?.isPerRecipientCopy = groups.count > 1
                copy.predecessorIndices = predecessors
                copy.submissionRank =
                    copies.count == predecessors.answered
                    ? .returnedInResponse : copies.count == predecessors.first ? .firstOfEntry : .other
                copy.mail.needsUnsuppressedRecipient = request.needsUnsuppressedRecipient && groups.count == 1
                // The response has one id for all copies. A shared batch name lets a cancellation of that id find the others.
                if groups.count > 1 || sharesID && copy.mail.envelope.options.hold != nil {
                    let seed =
                        Array(attempt.utf8) + (sharesID ? order.digests[0] : order.digests[entry] + String(entry).utf8)
                    let name = MailRequest.copyBatchIDPrefix + hexadecimal(SHA256.hash(seed)).prefix(32)
                    // The name is stored twice, because the queue reads the batch field and the history reads the label.
                    copy.mail.storedFields += [(.batch, name), (.label, "batch_id=\(name)")]
                }
                copies.append(copy)
            }
        }
        return copies
    }

    /// For each entry, the positions in its recipients that the selected copies are for.
    ///
    /// - Parameter isSelected: Gets a copy's index in `copies`, which are all copies of a request.
    static func recipientPositions(of copies: [MessageCopy], where isSelected: (Int) -> Bool) -> [Int: Set<Int>] {
        var positions: [Int: Set<Int>] = [:]
        for (index, copy) in copies.enumerated() where isSelected(index) {
            let first = index - copy.predecessorIndices.first
            positions[copy.entryIndex, default: []].formUnion(first..<first + copy.mail.envelope.recipients.count)
        }
        return positions
    }

    private init(
        _ request: MailRequest, at entry: Int, to recipients: [Address], _ options: EnvelopeOptions?,
        of order: MailSender.SendRequest, identity: String?
    ) {
        (self.entryIndex, self.request) = (entry, request)
        var envelope = Envelope(reversePath: request.sender, recipients: recipients, body: .eightBit)
        if let options { envelope.options = options }
        if let time = request.sendAt, time > order.time || Clock.agreedWall() == nil {
            envelope.options.hold = .until(time)
        }
        if let delay = request.delay { envelope.options.hold = .interval(UInt32(clamping: Int(delay.inSeconds))) }
        if request.requiresTLS { envelope.options.tls = .required }
        envelope.options.priority = order.key.priority(requested: request.priority ?? envelope.options.priority)
        var digest = order.digests[entry] + withUnsafeBytes(of: UInt32(entry).littleEndian) { Array($0) }
        if request.trackingPlan != nil { digest += recipients[0].bytes }
        let writer = LazyMessageWriter(request)
        mail = RequestedMail(
            envelope, key: order.key, originators: request.originators, client: order.clientAddress,
            retryIdentity: identity.map { .idempotencyKey(Array($0.utf8), digest: digest, subject: order.keyedSubject) }
                ?? .digest(digest),
            nextChunk: { writer.next() })
        if let list = request.list { mail.storedFields.append((.list, list)) }
        if let reason = request.untrackedReason { mail.storedFields.append((.untracked, reason)) }
        // Record events for API mail, which a key can poll for, and for tagged, tracked and list mail, which reports count.
        if order.envelope == nil || request.trackingPlan != nil || request.list != nil || !request.tags.isEmpty {
            let words = [
                (request.trackingPlan?.tracksOpens, "opens"),
                (request.trackingPlan.map { $0.tracksClicksInHTML || $0.tracksClicksInText }, "clicks"),
            ]
            mail.storedFields.append((.events, words.filter { $0.0 == true }.map(\.1).joined(separator: " ")))
        }
        (mail.receivedField, mail.isAuthorized) = (order.receivedHeader, order.isAuthorized)
        (mail.clientSocket, mail.usesForeignFromSetting) = (order.socket, order.followsSMTPAuthorRule)
        mail.removedFieldNames = request.headerNamesToRemove + order.headerNamesToRemove
        if request.suppressionBypass.bounces { mail.bypassedSuppressionCauses.insert(.bounce) }
        if request.suppressionBypass.complaints { mail.bypassedSuppressionCauses.insert(.complaint) }
        // Mail that names a list, even `*`, can never bypass an unsubscribe.
        guard request.list == nil || request.isListImplied else { return }
        if request.suppressionBypass.unsubscribes { mail.bypassedConsentStates = [.given, .unsubscribed] }
        if request.suppressionBypass.complaints { mail.bypassedConsentStates.insert(.complained) }
    }

    /// Copies the request id and `Message-ID` from earlier copies. `accepted` returns the result of the copy at an index.
    mutating func inheritIDsFromPredecessors(_ accepted: (Int) -> AcceptedMail?) {
        guard submissionRank != .returnedInResponse, !request.isTest else { return }
        if let id = accepted(predecessorIndices.answered)?.id { mail.storedFields.append((.request, id)) }
        if submissionRank == .other { messageID = accepted(predecessorIndices.first)?.messageID }
    }

    /// The copy for another submission, after the first was not stored.
    func repeated() -> MessageCopy {
        var copy = self
        let writer = LazyMessageWriter(request)
        (copy.mail.nextChunk, copy.mail.isQuotaCharged) = ({ writer.next() }, true)
        return copy
    }

    /// Composes the whole copy, with tracking links that contain this id.
    ///
    /// - Parameter directory: The directory in which a large copy is spooled, which blocks; nil keeps it in memory.
    func composeTracked(as id: MessageID, _ context: TrackingContext, in directory: String? = nil)
        -> Result<RequestedMail, RequestError>
    {
        func collect(_ write: (@escaping EditableMessage.Output) -> Void) throws(RequestError) -> RequestBody {
            let buffer = BodyBuffer(in: directory)
            write { buffer.append($0) }
            do { return try buffer.finish() } catch {
                throw RequestError(.notNow, "the message cannot be written to disk; try again: \(error)")
            }
        }
        // Encrypt each unsubscribe link once, although it appears in the header, the text and the HTML.
        var unsubscribeLinks: [String: String] = [:]
        func link(_ kind: TrackingToken.Kind, _ detail: String) -> String {
            if kind == .unsubscribe, let known = unsubscribeLinks[detail] { return known }
            let recipient = mail.envelope.recipients[0].description
            var token = TrackingToken(
                kind, message: id, user: mail.key.name, recipient: recipient, linkOrListName: detail)
            if kind == .unsubscribe, let from = request.from {
                let domain = from.address.domainKey.truncated(toBytes: 64)
                token.senderDisplayName = from.name.isEmpty ? domain : "\(from.name.truncated(toBytes: 64)) (\(domain))"
            }
            let url = context.url + context.keys.path(for: token)
            if kind == .unsubscribe { unsubscribeLinks[detail] = url }
            return url
        }
        return Result { () throws(RequestError) in
            let source = try MessageWriter(request, boundary: LazyMessageWriter.newBoundary())
            var message = try collect { write in while let piece = source.next() { write(piece) } }
            if request.mayNeedRepair {
                message = try collect {
                    MessageRepair.repair(RawMessage(message), defaults: .init(domain: "", author: nil), write: $0)
                }
            }
            var tracked = mail
            tracked.requestPart?.sketchBeforeTracking = sketch(of: message)
            if let plan = request.trackingPlan {
                message = try collect {
                    plan.apply(
                        to: RawMessage(message), messageID: messageID, origin: context.url, link: link, output: $0)
                }
            }
            let writer = LazyMessageWriter(composed: message)
            (tracked.id, tracked.nextChunk) = (id, { writer.next() })
            return tracked
        }
    }

    private func sketch(of message: RequestBody) -> ContentSketch {
        let size = 1 << 20
        var sketch = ContentSketch(header: message[0..<size])
        for start in stride(from: 0, to: message.count, by: size) {
            // The last line counts only if it has a line end.
            sketch.add(message[start..<start + size] + (start + size < message.count ? [] : [0x0a]))
        }
        // To and Cc are in the header already, but mail from SMTP has its whole envelope in `to`.
        sketch.add(recipients: (request.bcc + request.to).prefix(100).map(\.address.bytes))
        return sketch
    }
}

extension MailRequest {
    var storedLabels: [(field: StoredField, value: String)] {
        var fields: [(field: StoredField, value: String)] =
            labels.map { (.label, "\($0.name)=\($0.value)") } + tags.map { (.tag, $0) }
        fields += metadata.compactMap(\.unambiguousEncoding).map { (.metadata, $0) }
        if areLabelsTemplateData { fields.append((.templated, "")) }
        return fields
    }
}

extension RawMessage {
    fileprivate convenience init(_ body: RequestBody) {
        let size = 128 << 10
        self.init(pieceCount: body.count / size + 1) { body[$0 * size..<($0 + 1) * size] }
    }
}
