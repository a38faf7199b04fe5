internal import Journal
internal import Node
internal import SMTP

/// A message while it comes in, by DATA or chunk by chunk: what of it is in memory, and what has gone to the disk already.
/// It ends with `release`, whatever became of it.
final class ArrivingMessage {
    /// Content is looked at in slices of this size at most, so that pieces stay below the limit of a frame.
    static let slice = 64 << 10
    /// A message that is longer than this goes to the disk while it arrives.
    static let streamFrom = Node.inlineLimit - slice
    /// What is kept of a report, in bytes: the part for programs is at its beginning, and the message that comes back behind it.
    static let reportLimit = 1 << 20

    enum Purpose {
        case mail, report
        /// Made of an HTTP request: nobody sees its blind copies, whatever the configuration says.
        case request
        /// It was signed, and told from others, when it was first taken.
        case imported
    }

    private var collector: ContentCollector
    private var content: [UInt8] = []
    /// What DKIM signs of it; nil when nothing is signed.
    private(set) var digest: MessageDigest?
    /// Of one that is signed: nothing that a server on its way may lack changes it later (RFC 6376 §5.3).
    private var sevenBit: SevenBitContent?
    private let smtputf8: Bool
    private let purpose: Purpose
    private let rewrite: Configuration.Rewrite?
    /// What that has added to it, in bytes.
    private var growth = 0
    private var stream: StreamFlow?
    private var loss: Reply?
    private var recognition: Recognition
    /// Once it has come to its end.
    private(set) var summary = ContentSummary()
    private(set) var fingerprint: Fingerprint?
    /// As `SMTPServer.memory` counts it. The room, not what is in it: that may come faster than it can be refused.
    private var held = 0

    init(
        _ purpose: Purpose, _ collector: consuming ContentCollector, _ envelope: Envelope, _ server: SMTPServer,
        rewrite: Configuration.Rewrite? = nil
    ) {
        self.purpose = purpose
        self.rewrite = rewrite
        smtputf8 = envelope.smtputf8
        self.collector = collector
        let removed = purpose == .mail ? server.removedFields : purpose == .request ? Recognition.blindCopies : []
        recognition = Recognition(keyField: purpose == .mail ? server.keyField : [], removing: removed)
        digest = purpose == .mail || purpose == .request ? server.host.signer.digest : nil
        content.reserveCapacity(min(Int(clamping: envelope.declaredSize ?? 0), server.memory.contentShare) + 4096)
        hold(content.capacity, server)
    }

    /// Takes what follows DATA, up to the end of the message.
    func feed(_ bytes: UnsafeRawBufferPointer) -> (consumed: Int, isComplete: Bool) {
        collector.feed(bytes, into: &content)
    }

    func feed(chunk: UnsafeRawBufferPointer) { collector.feed(chunk: chunk, into: &content) }

    func endChunks() { collector.finish(into: &content) }

    /// Why it is not going to be taken, if that is known by now.
    var refusal: Reply? { loss ?? collector.refusal }

    /// Lets go of what need not be kept in memory while more comes.
    func makeRoom(_ server: SMTPServer) async {
        hold(content.capacity + (sevenBit == nil ? 0 : SevenBitContent.window), server)
        if collector.isRefused || loss != nil {
            content.removeAll()
            abortStream(server.host)
        } else if purpose == .report {
            content.removeLast(max(0, content.count - ArrivingMessage.reportLimit))
        } else if content.count > server.memory.contentShare {
            recognition.consume(&content)
            if stream == nil {
                // The first piece has the whole header.
                growth += rewrite?.apply(to: &content) ?? 0
                stream = server.host.beginStream()
                beginEncoding(isWhole: false)
            }
            let piece = sevenBit?.append(content[...]) ?? content
            content = []
            content.reserveCapacity(min(piece.count, server.memory.contentShare))
            digest?.append(piece)
            if await !send(piece) { loss = server.host.admission() ?? .messageLost }
        }
    }

    /// It has come to its end: where its content is, or why it is refused.
    func end(
        _ envelope: Envelope, user: String, _ host: NodeHost
    ) async -> Result<Submission.Content, Refusal> {
        if let refusal { return .failure(Refusal(reply: refusal)) }
        complete(envelope, user: user, host)
        if stream == nil {
            guard content.count > Node.inlineLimit else { return .success(.inline(content)) }
            stream = host.beginStream()
        }
        guard await send(content), let stream else { return .failure(Refusal(reply: .messageLost)) }
        return .success(.streamed(stream.id))
    }

    private func complete(_ envelope: Envelope, user: String, _ host: NodeHost) {
        summary = collector.result
        if purpose == .mail || purpose == .request {
            fingerprint = recognition.finish(&content, envelope, &summary, user: user)
        }
        if let rewrite {
            if stream == nil { growth += rewrite.apply(to: &content) }
            summary.size = UInt64(max(0, Int64(summary.size) + Int64(growth)))
            // A message without a header has one now.
            summary.beginsWithHeader = true
            rewrite.apply(to: &summary.headerFields, wanted: host.server?.headerFields ?? [])
        }
        if stream == nil, summary.hasEightBit { beginEncoding(isWhole: true) }
        if sevenBit != nil, var encoding = sevenBit.take() {
            content = encoding.append(content[...]) + encoding.finish()
            summary.hasEightBit = encoding.hasEightBit
        }
        digest?.append(content)
    }

    private func beginEncoding(isWhole: Bool) {
        guard digest?.isWanted(for: content) == true else { return }
        sevenBit = SevenBitContent(signing: content, isWhole: isWhole, smtputf8: smtputf8)
    }

    /// Encoded it may be longer than a piece can be.
    private func send(_ content: [UInt8]) async -> Bool {
        guard let stream else { return false }
        var rest = content[...]
        while rest.count > Node.inlineLimit {
            guard await stream.send(Array(rest.prefix(Node.inlineLimit))) else { return false }
            rest = rest.dropFirst(Node.inlineLimit)
        }
        return rest.isEmpty ? true : await stream.send(rest.count == content.count ? content : Array(rest))
    }

    struct Refusal: Error { var reply: Reply }

    /// What is on the disk already belongs to no message, unless it was submitted.
    func release(_ server: SMTPServer) {
        abortStream(server.host)
        hold(0, server)
    }

    private func abortStream(_ host: NodeHost) {
        if let begun = stream.take() { host.abortStream(begun.id) }
    }

    private func hold(_ count: Int, _ server: SMTPServer) {
        server.memory.content += count - held
        held = count
    }
}

extension Reply {
    fileprivate static let messageLost = Reply(
        451, 4, 3, 0, "The message was lost on its way to the disk; send it again")
}
