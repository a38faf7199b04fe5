internal import Journal
internal import Node
internal import SMTP

/// One message from its first byte until it is ready for the queue. Every input path uses it.
///
///     receive (memory, then the spool) → repair → authorize → rewrite → encode and hash for DKIM → journal
///
/// The steps after the first start when the message is complete. The owner calls `release` on every path.
final class ArrivingMessage {
    /// The most that is fed at once, in bytes, so that pieces stay below the size limit of a journal frame.
    static let slice = 64 << 10
    /// Larger messages go to the spool while they arrive.
    static let spoolThreshold = Node.inlineLimit - slice
    /// The part of a report that is kept, in bytes. The machine-readable part precedes the returned message.
    static let reportLimit = 1 << 20

    enum Purpose {
        case mail, report
        /// Submitted over HTTP: Bcc is removed regardless of `keepBcc`.
        case request
        /// Already signed and fingerprinted when it was first accepted.
        case imported
    }

    struct Refusal: Error { var reply: Reply }

    private let purpose: Purpose
    private let rewrite: Configuration.Rewrite?
    private var collector: ContentCollector
    private var framing: ContentFraming
    private var content = SpooledContent()
    private var loss: Reply?
    private var recognition: Recognition
    /// Signed mail is made 7-bit first, so that no later server has to change it (RFC 6376 §5.3).
    private var sevenBit: SevenBitContent?
    private var stream: StreamFlow?
    /// The buffer capacity that is counted in `SMTPServer.memory`.
    private var held = 0
    /// Nil if the message is not to be signed.
    private(set) var digest: MessageDigest?
    // Valid after `end`.
    private(set) var summary = ContentSummary()
    private(set) var fingerprint: Fingerprint?

    init(
        _ purpose: Purpose, _ collector: consuming ContentCollector, _ envelope: Envelope, _ server: SMTPServer,
        rewrite: Configuration.Rewrite? = nil
    ) {
        self.purpose = purpose
        self.rewrite = rewrite
        self.collector = collector
        framing = .data(declaredSize: envelope.declaredSize)
        let removed = purpose == .mail ? server.removedFields : purpose == .request ? Recognition.blindCopies : []
        recognition = Recognition(keyField: purpose == .mail ? server.keyField : [], removing: removed)
        digest = purpose == .mail || purpose == .request ? server.host.signer.digest : nil
        content.tail.reserveCapacity(min(Int(clamping: envelope.declaredSize ?? 0), server.memory.contentShare) + 4096)
        hold(content.tail.capacity, server)
    }

    /// Frees the spool, and the journal's frames unless the message was submitted.
    func release(_ server: SMTPServer) {
        if let begun = stream.take() { server.host.abortStream(begun.id) }
        server.spool.release(content.extents)
        content = SpooledContent()
        hold(0, server)
    }

    // MARK: Receiving

    /// Consumes what follows DATA, up to the end of the message.
    func feed(_ bytes: UnsafeRawBufferPointer) -> (consumed: Int, isComplete: Bool) {
        collector.feed(bytes, into: &content.tail)
    }

    func feed(chunk: UnsafeRawBufferPointer) { collector.feed(chunk: chunk, into: &content.tail) }

    func endChunks() {
        framing = .chunks
        collector.finish(into: &content.tail)
    }

    /// Why the message will be rejected, if that is known already.
    var refusal: Reply? { loss ?? collector.refusal }

    /// Keeps memory bounded while more content arrives.
    func makeRoom(_ server: SMTPServer) async {
        if collector.isRefused || loss != nil { return release(server) }
        hold(content.tail.capacity, server)
        if purpose == .report {
            content.tail.removeLast(max(0, content.tail.count - ArrivingMessage.reportLimit))
        } else if content.tail.count > server.memory.contentShare {
            // The remaining disk space is for the journals.
            if let reply = server.host.admission(), reply.code == 452 { return loss = reply }
            content = await server.spool.thread.run { [content, spool = server.spool] in
                var content = content
                content.spill(to: spool)
                return content
            }
            content.tail.reserveCapacity(server.memory.contentShare)
            loss = content.failure.map { server.refusal(for: $0).reply }
        }
    }

    private func hold(_ count: Int, _ server: SMTPServer) {
        server.memory.content += count - held
        held = count
    }

    // MARK: Processing

    /// Processes the complete message, and returns where its content is.
    ///
    /// - Parameter senders: The addresses that the user may send as; nil for any.
    func end(
        _ envelope: Envelope, user: String, senders: PermittedSenders? = nil, _ server: SMTPServer
    ) async throws(Refusal) -> Submission.Content {
        if let refusal { throw Refusal(reply: refusal) }
        if purpose == .report { return .inline(content.tail) }
        summary = collector.result
        if summary.needsRepair { try await repair(envelope, server) }
        var piece: [UInt8] = []
        var hasHeader = true
        for extent in content.extents {
            piece += try await read(extent, server)
            guard !hasHeader || piece.count >= summary.headerSize else { continue }
            recognition.consume(&piece)
            if hasHeader { try processHeader(in: &piece, isWhole: false, user: user, senders, server) }
            piece = sevenBit?.append(piece[...]) ?? piece
            digest?.append(piece)
            try await send(piece, server.host)
            (piece, hasHeader) = ([], false)
        }
        if piece.isEmpty { swap(&piece, &content.tail) } else { piece += content.tail }
        if purpose != .imported { fingerprint = recognition.finish(&piece, envelope, &summary, user: user) }
        if hasHeader { try processHeader(in: &piece, isWhole: true, user: user, senders, server) }
        finish(&piece, server)
        guard stream != nil || piece.count > Node.inlineLimit else { return .inline(piece) }
        return .streamed(try await send(piece, server.host))
    }

    private func repair(_ envelope: Envelope, _ server: SMTPServer) async throws(Refusal) {
        let settings = server.settings
        let domain = settings.domain.isEmpty ? envelope.reversePath?.domainKey ?? settings.hostname : settings.domain
        let author = envelope.reversePath ?? Address(parsed: Array("MAILER-DAEMON@\(domain)".utf8))
        let addsFrom = (settings.addMissingHeaders || purpose == .request) && rewrite?.setsFrom != true
        let defaults = MessageRepair.Defaults(domain: domain, author: addsFrom ? author : nil)
        let (original, spool) = (content, server.spool)
        defer { spool.release(original.extents) }
        let repair = { @Sendable [framing, fields = server.headerFields] in
            original.repaired(framing, defaults, headerFields: fields, spool: spool)
        }
        (content, summary) = original.extents.isEmpty ? repair() : await spool.repairThread.run(repair)
        if let failure = content.failure { throw server.refusal(for: failure) }
        if let reply = summary.refusal { throw Refusal(reply: reply) }
    }

    /// - Parameter piece: The start of the message, including the whole header.
    private func processHeader(
        in piece: inout [UInt8], isWhole: Bool, user: String, _ senders: PermittedSenders?, _ server: SMTPServer
    ) throws(Refusal) {
        if let senders { try authorize(Originators(ofStuffed: piece), user: user, senders, server) }
        if let rewrite {
            summary.size = UInt64(max(0, Int64(summary.size) + Int64(rewrite.apply(to: &piece))))
            summary.beginsWithHeader = true
        }
        if summary.hasEightBit, digest?.isWanted(for: piece) == true {
            sevenBit = SevenBitContent(signing: piece, isWhole: isWhole)
        }
    }

    /// Over SMTP a foreign author is accepted by default, because forwarders and mailing lists keep the original From.
    private func authorize(
        _ originators: Originators, user: String, _ senders: PermittedSenders, _ server: SMTPServer
    ) throws(Refusal) {
        if purpose == .request || server.settings.foreignFrom == .reject {
            let name = purpose == .request ? "The key \(user)" : "The user \(user)"
            if let reply = senders.rejection(of: originators, by: name) { throw Refusal(reply: reply) }
        }
        guard rewrite?.setsFrom != true else { return }
        digest?.restrict(to: originators)
        if let author = originators.authors.first(where: senders.isForeignDomain) {
            digest = nil
            server.noteForeignAuthor(author, user: user)
        }
    }

    private func finish(_ piece: inout [UInt8], _ server: SMTPServer) {
        rewrite?.apply(to: &summary.headerFields, wanted: server.headerFields)
        if sevenBit != nil, var encoding = sevenBit.take() {
            piece = encoding.append(piece[...]) + encoding.finish()
            summary.hasEightBit = encoding.hasEightBit
            summary.hasInternationalizedField = encoding.hasInternationalizedField
        }
        digest?.append(piece)
    }

    private func read(_ extent: ContentSpool.Extent, _ server: SMTPServer) async throws(Refusal) -> [UInt8] {
        let spool = server.spool
        let result = await spool.thread.run { Result { () throws(FileError) in try spool.read(extent) } }
        return try result.mapError { server.refusal(for: $0) }.get()
    }

    /// Appends to the message's stream in the journal.
    @discardableResult
    private func send(_ piece: [UInt8], _ host: NodeHost) async throws(Refusal) -> StreamID {
        stream = stream ?? host.beginStream()
        guard let stream else { throw Refusal(reply: host.admission() ?? .messageLost) }
        for start in stride(from: 0, to: piece.count, by: Node.inlineLimit) {
            let frame = piece.count > Node.inlineLimit ? Array(piece[start...].prefix(Node.inlineLimit)) : piece
            guard await stream.send(frame) else { throw Refusal(reply: host.admission() ?? .messageLost) }
        }
        return stream.id
    }
}

extension SMTPServer {
    fileprivate func refusal(for failure: FileError) -> ArrivingMessage.Refusal {
        host.log.log("spool-failed", .error, [.init("reason", failure.description)])
        return .init(
            reply: failure.isDiskFull ? Reply(452, 4, 3, 1, "Disk space is low, try again later") : .messageLost)
    }
}

extension Reply {
    fileprivate static let messageLost = Reply(451, 4, 3, 0, "The message could not be written to disk; send it again")
}
