internal import CLinux
internal import Glibc

/// One SMTP server connection of `baton sink`. It accepts everything unless a `--reply` rule triggers.
final class SinkSession: BufferedSocket {
    private enum State { case command, content(SinkMessageReader) }

    private unowned let run: SinkRun
    private let connectionNumber: Int
    private var state = State.command
    private var isInTransaction = false
    private var sender: [UInt8] = []
    private var recipients: [UInt8] = []
    private var recipientCount = 0
    /// Whether to close the connection once its output is sent. Further input is ignored, as it is with `hasStoppedReplying`.
    private var isClosing = false
    private var hasStoppedReplying = false
    /// A `lose` rule has triggered: the message is recorded, but gets no reply.
    private var omitsFinalReply = false

    init(descriptor: Int32, run: SinkRun, connectionNumber: Int) {
        self.run = run
        self.connectionNumber = connectionNumber
        super.init(descriptor: descriptor, loop: run.loop)
        if !applyReplyRule(at: .connect) { appendReply("220 sink.invalid ESMTP baton sink\r\n") }
        flushRepliesAfterDelay()
    }

    override func consumeInput(_ bytes: UnsafeRawBufferPointer) -> Int {
        var start = 0
        while start < bytes.count, !isClosing, !hasStoppedReplying, !isClosed {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[start...])
            switch state {
            case .command:
                guard let end = memchr(rest.baseAddress.unsafelyUnwrapped, 0x0a, rest.count) else {
                    if rest.count > 8192 { replyAndClose("500 5.5.2 Line too long\r\n") }
                    flushRepliesAfterDelay()
                    return start
                }
                let length = UnsafeRawPointer(end) - rest.baseAddress.unsafelyUnwrapped + 1
                handleCommand(UnsafeRawBufferPointer(rebasing: rest[..<length]))
                start += length
            case .content(var content):
                state = .command
                let (taken, isComplete) = content.read(rest)
                start += taken
                if isComplete {
                    finishMessage(content)
                } else {
                    state = .content(content)
                    flushRepliesAfterDelay()
                    return start
                }
            }
        }
        flushRepliesAfterDelay()
        return isClosing || hasStoppedReplying ? bytes.count : start
    }

    private func handleCommand(_ line: UnsafeRawBufferPointer) {
        switch SinkSession.verb(line) {
        case "EHLO":
            if !applyReplyRule(at: .ehlo) { output.append(contentsOf: run.ehloReply) }
            isInTransaction = false
        case "HELO":
            if !applyReplyRule(at: .ehlo) { appendReply("250 sink.invalid\r\n") }
            isInTransaction = false
        case "MAIL":
            if isInTransaction { return appendReply("503 5.5.1 Nested MAIL\r\n") }
            if applyReplyRule(at: .mail) { return }
            isInTransaction = true
            SinkSession.copyAddress(line, into: &sender)
            recipients.removeAll(keepingCapacity: true)
            recipientCount = 0
            appendReply("250 2.1.0 Ok\r\n")
        case "RCPT":
            if !isInTransaction { return appendReply("503 5.5.1 MAIL first\r\n") }
            if applyReplyRule(at: .rcpt) { return }
            if recipientCount > 0 { recipients.append(0x20) }
            recipientCount += 1
            SinkSession.copyAddress(line, into: &recipients, keeping: true)
            appendReply("250 2.1.5 Ok\r\n")
        case "DATA":
            if recipientCount == 0 || !isInTransaction { return appendReply("554 5.5.1 No valid recipients\r\n") }
            if applyReplyRule(at: .data) { return }
            appendReply("354 Go on\r\n")
            state = .content(SinkMessageReader(keeps: run.savesContent))
        case "RSET":
            isInTransaction = false
            appendReply("250 2.0.0 Ok\r\n")
        case "NOOP": appendReply("250 2.0.0 Ok\r\n")
        case "QUIT": replyAndClose("221 2.0.0 Bye\r\n")
        default: appendReply("500 5.5.2 Not understood\r\n")
        }
    }

    private func finishMessage(_ content: SinkMessageReader) {
        isInTransaction = false
        if applyReplyRule(at: .dot) {
            if !omitsFinalReply { return }
            omitsFinalReply = false
            return run.recordArrival(
                content, from: sender, to: recipients, recipients: recipientCount, connection: connectionNumber)
        }
        run.recordArrival(
            content, from: sender, to: recipients, recipients: recipientCount, connection: connectionNumber)
        output.append(contentsOf: "250 2.0.0 Ok: queued as ".utf8)
        output.append(contentsOf: String(run.statistics.arrivalCount).utf8)
        output.append(contentsOf: [0x0d, 0x0a])
    }

    /// Applies the `--reply` rule that triggers at this stage. Returns false if none does.
    private func applyReplyRule(at stage: SinkReplies.Stage) -> Bool {
        switch run.replies.answer(at: stage) {
        case nil: return false
        case .reply(let bytes, let code):
            run.statistics.scriptedReplyCounts["\(stage.rawValue) \(code)", default: 0] += 1
            output.append(contentsOf: bytes)
            if code == 421 || stage == .connect && code >= 400 { isClosing = true }
        case .acceptAndDisconnect:
            run.statistics.scriptedReplyCounts["\(stage.rawValue) lose", default: 0] += 1
            omitsFinalReply = true
            output.removeAll()
            isClosing = true
        case .disconnect:
            run.statistics.scriptedReplyCounts["\(stage.rawValue) drop", default: 0] += 1
            output.removeAll()
            isClosing = true
        case .neverReply:
            run.statistics.scriptedReplyCounts["\(stage.rawValue) silence", default: 0] += 1
            hasStoppedReplying = true
        }
        return true
    }

    private func appendReply(_ text: StaticString) { text.withUTF8Buffer { output.append(contentsOf: $0) } }

    private func replyAndClose(_ text: StaticString) {
        appendReply(text)
        isClosing = true
    }

    /// Sends the buffered replies, at once or after `--delay`.
    private func flushRepliesAfterDelay() {
        guard run.replyDelay > .zero, !output.isEmpty else { return flushReplies() }
        let replies = output
        output.removeAll(keepingCapacity: true)
        loop.runAfter(run.replyDelay) { [self] in
            if isClosed { return }
            output.append(contentsOf: replies)
            flushReplies()
        }
    }

    private func flushReplies() {
        flush()
        if isClosing, output.isEmpty { end() }
    }

    override func handleWritable() {
        super.handleWritable()
        if isClosing, output.isEmpty { end() }
    }

    private func end() {
        if isClosed { return }
        close()
        run.removeSession(self)
    }

    override func handleDisconnect(_ why: String) { run.removeSession(self) }

    /// The command's first four letters, in upper case.
    private static func verb(_ line: UnsafeRawBufferPointer) -> String {
        guard line.count >= 4 else { return "" }
        let word = line.loadUnaligned(as: UInt32.self) & 0xdfdf_dfdf
        return String(unsafeUninitializedCapacity: 4) { target in
            for index in 0..<4 { target[index] = UInt8(truncatingIfNeeded: word >> (8 * UInt32(index))) }
            return 4
        }
    }

    /// Appends the address between the angle brackets to `target`, which is cleared first unless `keeping` is true.
    private static func copyAddress(_ line: UnsafeRawBufferPointer, into target: inout [UInt8], keeping: Bool = false) {
        if !keeping { target.removeAll(keepingCapacity: true) }
        guard let open = line.firstIndex(of: 0x3c), let end = line[open...].firstIndex(of: 0x3e) else { return }
        target.append(contentsOf: UnsafeRawBufferPointer(rebasing: line[(open + 1)..<end]))
    }
}
