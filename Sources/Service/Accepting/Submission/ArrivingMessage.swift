package import Configuration
package import Journal
package import Node
internal import Platform
package import Primitives
internal import Routing
package import SMTP
internal import Synchronization

/// One message from its first byte until it is ready for the queue. Every input path uses it.
///
///     receive (memory, then the spool) → repair → authorize → rewrite → encode and hash for DKIM → journal
///
/// The steps after receiving start only when the message is complete. The caller must always call `release`, even after an error.
package final class ArrivingMessage {
    /// The most bytes to pass to `feed` at once, so that pieces stay below the size limit of a journal frame.
    package static let maximumFeedSize = 64 << 10
    /// Larger messages go to the spool while they arrive.
    static let spoolThreshold = Node.maximumInlineContentBytes - maximumFeedSize
    /// How many bytes of an incoming bounce or complaint are kept. Its machine-readable part precedes the returned message.
    static let maximumReportSize = 1 << 20

    package enum Purpose {
        case smtpMail, report
        /// Submitted over HTTP: Bcc is removed regardless of `keepBcc`.
        case httpRequest
        /// An imported message, which was signed and fingerprinted when it was first accepted.
        case imported
    }

    package struct Refusal: Error { package var reply: Reply }

    /// What `finishProcessing` needs in order to run again.
    private enum Checkpoint {
        /// A message that is all in memory is kept as it was processed.
        case processed([UInt8])
        /// A spooled one goes into the journal piece by piece, so it is processed again.
        indirect case unprocessed(tail: [UInt8], ContentSummary, MessageFingerprinter, DKIMSigningInput?)
    }

    private let pipeline: Pipeline
    private let purpose: Purpose
    /// Whether `smtp.foreignFrom` applies to an unauthorized From address. Set for SMTP mail that goes through the sending API.
    var usesForeignFromSetting = false
    /// Keeps the content in memory whatever its size. Set for a producer, such as a broadcast, which writes its own journal.
    var staysInMemory = false
    private let rewrite: Configuration.Rewrite?
    private var collector: ContentCollector
    private var framing: ContentFraming
    private var content = SpooledContent()
    private var spoolFailureReply: Reply?
    private var isValidated = false
    private var fingerprinter: MessageFingerprinter
    /// Signed mail is made 7-bit first, so that no later server has to change it (RFC 6376 §5.3).
    private var sevenBitEncoder: SevenBitConverter?
    private var stream: StreamID?
    private var checkpoint: Checkpoint?
    private var controlProviders: [ControlProvider] = []
    /// The buffer capacity that is counted in `Pipeline.bufferedContentBytes`.
    private var accountedMemoryBytes = 0
    /// Nil if the message is not to be signed.
    package private(set) var dkimDigest: DKIMSigningInput?
    // Valid after `finishProcessing`.
    package private(set) var summary = ContentSummary()
    package private(set) var fingerprint: MessageFingerprint?

    /// - Parameter fields: The lower-case names of further header fields to remove.
    package init(
        _ purpose: Purpose, _ collector: consuming ContentCollector, _ envelope: Envelope, in pipeline: Pipeline,
        rewrite: Configuration.Rewrite? = nil, removing fields: [[UInt8]] = []
    ) {
        self.pipeline = pipeline
        self.purpose = purpose
        self.rewrite = rewrite
        self.collector = collector
        framing = .data(declaredSize: envelope.declaredSize)
        let removed =
            purpose == .smtpMail
            ? pipeline.removedFieldNames : purpose == .httpRequest ? MessageFingerprinter.bccAndReturnPathNames : []
        fingerprinter = MessageFingerprinter(
            idempotencyHeaderName: purpose == .smtpMail ? pipeline.idempotencyHeaderName : [], removing: removed,
            and: fields)
        dkimDigest = purpose == .smtpMail || purpose == .httpRequest ? pipeline.signer.newDigest : nil
        content.tail.reserveCapacity(
            min(Int(clamping: envelope.declaredSize ?? 0), pipeline.bufferLimitPerMessage) + 4096)
        updateMemoryAccounting(content.tail.capacity)
    }

    /// Frees the message's spool space. If the message was not submitted, also aborts the stream that it began in the journal.
    package func release() {
        if let begun = stream.take() { pipeline.node.abortStream(begun) }
        pipeline.spool.release(content.extents)
        (content, checkpoint) = (SpooledContent(), nil)
        updateMemoryAccounting(0)
    }

    // MARK: Receiving

    /// Consumes what follows DATA, up to the end of the message.
    package func feed(_ bytes: UnsafeRawBufferPointer) -> (consumed: Int, isComplete: Bool) {
        collector.feed(bytes, into: &content.tail)
    }

    package func feed(chunk: UnsafeRawBufferPointer) { collector.feed(chunk: chunk, into: &content.tail) }

    /// Receives part of a message that is not dot-stuffed. Call `endChunks` after the last part.
    func receive(_ bytes: [UInt8]) async {
        for start in stride(from: 0, to: bytes.count, by: ArrivingMessage.maximumFeedSize) {
            bytes[start...].prefix(ArrivingMessage.maximumFeedSize).withUnsafeBytes { feed(chunk: $0) }
            await spillToSpoolIfNeeded()
        }
    }

    package func endChunks() {
        framing = .chunks
        collector.finish(into: &content.tail)
    }

    /// Once the message is complete: its size as the client sent it.
    package var receivedSize: UInt64 { collector.result.size }

    /// Why the message will be rejected, if that is known already.
    package var refusal: Reply? { spoolFailureReply ?? collector.refusal }

    /// Updates `Pipeline.bufferedContentBytes`, and returns whether more content can be fed before
    /// `spillToSpoolIfNeeded` must be called.
    ///
    /// This method and `feed` may run on another thread, while the task that owns the message is suspended.
    package func hasBufferSpace() -> Bool {
        updateMemoryAccounting(content.tail.capacity)
        return !collector.isRefused && spoolFailureReply == nil && content.tail.count <= pipeline.bufferLimitPerMessage
    }

    /// Moves the buffered content to the spool, or discards it if it is not needed, so that memory stays bounded.
    package func spillToSpoolIfNeeded() async {
        if collector.isRefused || spoolFailureReply != nil { return release() }
        updateMemoryAccounting(content.tail.capacity)
        if purpose == .report {
            content.tail.removeLast(max(0, content.tail.count - ArrivingMessage.maximumReportSize))
        } else if content.tail.count > pipeline.bufferLimitPerMessage, !staysInMemory {
            // Do not spool while the disk is low (452): the remaining space is kept for the journals.
            if case .refused(let reply) = pipeline.node.admission(for: .message), reply.code == 452 {
                return spoolFailureReply = reply
            }
            content = await pipeline.spool.thread.run { [content, spool = pipeline.spool] in
                var content = content
                content.spill(to: spool)
                return content
            }
            content.tail.reserveCapacity(pipeline.bufferLimitPerMessage)
            spoolFailureReply = content.failure.map { pipeline.refusal(for: $0).reply }
        }
    }

    private func updateMemoryAccounting(_ count: Int) {
        if count != accountedMemoryBytes {
            pipeline.bufferedContentBytes.add(count - accountedMemoryBytes, ordering: .relaxed)
        }
        accountedMemoryBytes = count
    }

    // MARK: Processing

    /// Rejects or repairs the complete message. Its header can be trusted only afterwards.
    package func validate(_ envelope: Envelope) async throws(Refusal) {
        if let refusal { throw Refusal(reply: refusal) }
        guard purpose != .report, !isValidated else { return }
        isValidated = true
        summary = collector.result
        if summary.needsRepair { try await repair(envelope) }
    }

    /// Processes the complete message, and returns where its content is. Call it again after `Reply.notStored`.
    ///
    /// - Parameter senders: The addresses that the user may send as; nil for any.
    package func finishProcessing(
        _ envelope: Envelope, user: String, senders: PermittedSenders? = nil
    ) async throws(Refusal) -> Submission.Content {
        try await validate(envelope)
        if purpose == .report { return .inline(content.tail) }
        if let begun = stream.take() { pipeline.node.abortStream(begun) }
        if case .processed(let message) = checkpoint { return try await place(message) }
        saveOrRestoreUnprocessedState()
        var piece: [UInt8] = []
        var hasHeader = true
        for extent in content.extents {
            piece += try await read(extent)
            guard !hasHeader || piece.count >= summary.headerSize else { continue }
            fingerprinter.consume(&piece)
            if hasHeader { try processHeader(in: &piece, isWhole: false, user: user, senders) }
            piece = sevenBitEncoder?.append(piece[...]) ?? piece
            dkimDigest?.append(piece)
            try await appendToJournal(piece)
            (piece, hasHeader) = ([], false)
        }
        if piece.isEmpty { swap(&piece, &content.tail) } else { piece += content.tail }
        if purpose != .imported { fingerprint = fingerprinter.finish(&piece, envelope, &summary, user: user) }
        if hasHeader { try processHeader(in: &piece, isWhole: true, user: user, senders) }
        processLastPiece(&piece)
        let markers = pipeline.bulkMailDetector.extractMarkers(
            from: &summary.headerFields, recipients: envelope.recipients.count)
        // An import brings its own stored fields.
        if purpose != .imported { summary.headerFields += markers }
        for provider in controlProviders {
            summary.headerFields.append(StoredField.control.encodedField(provider.rawValue))
        }
        if checkpoint == nil { checkpoint = .processed(piece) }
        return try await place(piece)
    }

    @inline(__always)
    private func place(_ lastPiece: [UInt8]) async throws(Refusal) -> Submission.Content {
        guard stream != nil || lastPiece.count > Node.maximumInlineContentBytes && !staysInMemory else {
            return .inline(lastPiece)
        }
        return .streamed(try await appendToJournal(lastPiece))
    }

    private func saveOrRestoreUnprocessedState() {
        if case .unprocessed(let tail, let summary, let fingerprinter, let digest) = checkpoint {
            (content.tail, self.summary, self.fingerprinter, dkimDigest) = (tail, summary, fingerprinter, digest)
            sevenBitEncoder = nil
        } else if !content.extents.isEmpty {
            checkpoint = .unprocessed(tail: content.tail, summary, fingerprinter, dkimDigest)
        }
    }

    /// After `validate`: whether the header has one of `Pipeline.optionFieldNames`.
    package var hasBatonOptionHeaders: Bool { summary.headerFields.contains(where: Self.isOptionField) }

    /// Removes Baton's option fields from SMTP mail, and stores these fields instead. Call it between `validate` and `finishProcessing`.
    package func replaceOptionHeaders(with storedFields: [[UInt8]]) {
        fingerprinter = MessageFingerprinter(
            idempotencyHeaderName: pipeline.idempotencyHeaderName, removing: pipeline.removedFieldNames,
            and: Pipeline.optionFieldNames)
        summary.headerFields = summary.headerFields.filter { !Self.isOptionField($0) } + storedFields
    }

    private static func isOptionField(_ field: [UInt8]) -> Bool {
        field.starts(with: "x-baton-".utf8) && Pipeline.optionFieldNames.contains(Array(field.prefix { $0 != 0x3a }))
    }

    /// Returns the repaired message without dot-stuffing. Returns nil instead if `names` is given and the header has none of those
    /// fields. Call it before `finishProcessing`.
    package func content(ifHeaderHas names: [[UInt8]]?, _ envelope: Envelope) async throws(Refusal) -> RequestBody? {
        try await validate(envelope)
        var (bytes, extents) = ([UInt8](), content.extents[...])
        while bytes.count < summary.headerSize, let extent = extents.popFirst() { bytes += try await read(extent) }
        if extents.isEmpty { bytes += content.tail }
        guard names?.contains(where: { !HeaderSection.fieldRanges(of: $0, inStuffed: bytes).isEmpty }) != false else {
            return nil
        }
        let unstuff = { @Sendable [content, spool = pipeline.spool, directory = pipeline.spoolDirectory] in
            Result { () throws(FileError) in try content.unstuffed(from: spool, in: directory) }
        }
        let result = content.extents.isEmpty ? unstuff() : await pipeline.spool.repairThread.run(unstuff)
        return try result.mapError { pipeline.refusal(for: $0) }.get()
    }

    private func repair(_ envelope: Envelope) async throws(Refusal) {
        let settings = pipeline.settings
        let domain = settings.domain.isEmpty ? envelope.reversePath?.domainKey ?? settings.hostname : settings.domain
        let author = envelope.reversePath ?? Address(parsed: Array("MAILER-DAEMON@\(domain)".utf8))
        let addsFrom = (settings.addMissingHeaders || purpose == .httpRequest) && rewrite?.setsFromHeader != true
        let defaults = MessageRepair.AddressDefaults(domain: domain, author: addsFrom ? author : nil)
        let (original, spool) = (content, pipeline.spool)
        defer { spool.release(original.extents) }
        let repair = { @Sendable [framing, fields = pipeline.collectedFieldNames] in
            original.repaired(framing, defaults, headerFields: fields, spool: spool)
        }
        let originalAuthor = summary.authorHash
        (content, summary) = original.extents.isEmpty ? repair() : await spool.repairThread.run(repair)
        // Keep the original author hash. A From that the repair added is the envelope sender, which may vary by recipient (VERP).
        summary.authorHash = originalAuthor
        if let failure = content.failure { throw pipeline.refusal(for: failure) }
        if let reply = summary.refusal { throw Refusal(reply: reply) }
    }

    /// - Parameter piece: The start of the message, including the whole header.
    private func processHeader(
        in piece: inout [UInt8], isWhole: Bool, user: String, _ senders: PermittedSenders?
    ) throws(Refusal) {
        if let senders { try authorizeFromAddress(in: piece, isWhole: isWhole, user: user, senders) }
        if let rewrite {
            let growth = rewrite.apply(to: &piece, hops: summary.hopCount)
            summary.size = UInt64(max(0, Int64(summary.size) + Int64(growth)))
            summary.beginsWithHeader = true
        }
        // A rewrite may have added or removed a control field.
        if summary.hasControlField || rewrite != nil {
            controlProviders = ControlFieldDetector.providers(inStuffed: piece)
        }
        // Encoding would break a signature that the client has made.
        if summary.hasEightBit, dkimDigest?.hasSigningKey(for: piece) == true,
            HeaderSection.fieldRanges(of: Array("dkim-signature".utf8), inStuffed: piece).isEmpty
        {
            sevenBitEncoder = SevenBitConverter(signing: piece, isWhole: isWhole)
        }
    }

    /// Authorizes the From address. SMTP allows any by default, because forwarders and mailing lists keep the original From.
    private func authorizeFromAddress(
        in piece: [UInt8], isWhole: Bool, user: String, _ senders: PermittedSenders
    ) throws(Refusal) {
        let originators = Originators(ofStuffed: piece)
        let isKey = purpose == .httpRequest && !usesForeignFromSetting
        if isKey || pipeline.settings.foreignFrom == .reject {
            let name = isKey ? "The key \(user)" : "The user \(user)"
            let reply =
                senders.rejection(of: originators, by: name)
                ?? senders.rejection(of: ApparentAuthors(ofStuffed: piece, isWhole: isWhole), by: name)
            if let reply { throw Refusal(reply: reply) }
        }
        guard rewrite?.replacesAuthors(of: originators) != true else { return }
        dkimDigest?.restrict(to: originators)
        if let author = originators.authors.first(where: senders.isForeignDomain) {
            dkimDigest = nil
            pipeline.recordForeignAuthor(author, user: user)
        }
    }

    private func processLastPiece(_ piece: inout [UInt8]) {
        rewrite?.apply(to: &summary.headerFields, wanted: pipeline.collectedFieldNames)
        if sevenBitEncoder != nil, var encoding = sevenBitEncoder.take() {
            piece = encoding.append(piece[...]) + encoding.finish()
            summary.hasEightBit = encoding.hasEightBit
            summary.hasInternationalizedField = encoding.hasInternationalizedField
        }
        dkimDigest?.appendLast(piece)
    }

    private func read(_ extent: ContentSpool.Extent) async throws(Refusal) -> [UInt8] {
        let spool = pipeline.spool
        let result = await spool.thread.run { Result { () throws(FileError) in try spool.read(extent) } }
        return try result.mapError { pipeline.refusal(for: $0) }.get()
    }

    /// Appends to the message's stream in the journal.
    @discardableResult
    private func appendToJournal(_ piece: [UInt8]) async throws(Refusal) -> StreamID {
        let node = pipeline.node
        stream = stream ?? node.beginStream()
        guard let stream else { throw Refusal(reply: .notStored) }
        for start in stride(from: 0, to: piece.count, by: Node.maximumInlineContentBytes) {
            let frame =
                piece.count > Node.maximumInlineContentBytes
                ? Array(piece[start...].prefix(Node.maximumInlineContentBytes)) : piece
            guard await node.append(frame, to: stream) else { throw Refusal(reply: .notStored) }
        }
        return stream
    }
}

extension Pipeline {
    fileprivate func refusal(for failure: FileError) -> ArrivingMessage.Refusal {
        log.log("spool-failed", .error, [.init("reason", failure.description)])
        return .init(reply: failure.isDiskFull ? .diskLow : .messageLost)
    }
}

extension Reply {
    fileprivate static let messageLost = Reply(451, 4, 3, 0, "The message could not be written to disk; send it again")
}
