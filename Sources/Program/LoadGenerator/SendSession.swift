internal import CLinux
internal import EventLoop
internal import Glibc

/// One SMTP client connection of `baton send`. It pipelines commands (RFC 2920), and with `--pipelining ahead` sends
/// the next envelope right after a final dot.
final class SendSession: BufferedSocket {
    /// The state of one message's SMTP transaction.
    struct Transaction {
        let message: SendRun.Message
        var acceptedRecipientCount = 0
        /// The first reply that rejected the sender, a recipient or the message.
        var rejection: (code: Int, text: String)?
        var digest: UInt32 = 0
        var size = 0
        var dotSentAt: Int64 = 0
        /// The value of `totalBytesEnqueued` just after the final dot.
        var finalDotEndOffset = 0
    }

    private enum AwaitedReply { case greeting, ehlo, helo, startTLS, login, reset, mail, recipient, data, dot, quit }

    private unowned let run: SendRun
    private var awaitedReplies: [AwaitedReply] = []
    /// `transactionSendingEnvelope` is sending its envelope; `transactionAwaitingFinalReply` awaits the reply to its final dot.
    private var transactionSendingEnvelope: Transaction?
    private var transactionAwaitingFinalReply: Transaction?
    /// The commands that must wait for the reply to the previous command; used only without pipelining.
    private var pendingCommands: [(String, AwaitedReply)] = []
    private var usesPipelining = false
    private var pipelinesNextEnvelope = false
    private var isReady = false
    private var needsRSET = false
    private var messageCount = 0
    private(set) var lastProgressAt: Int64

    init(descriptor: Int32, run: SendRun, tls: TLSStream?) {
        self.run = run
        lastProgressAt = run.loop.now
        awaitedReplies = [.greeting]
        super.init(descriptor: descriptor, loop: run.loop, isConnecting: true, tls: tls)
    }

    var isIdle: Bool {
        isReady && transactionSendingEnvelope == nil && transactionAwaitingFinalReply == nil && awaitedReplies.isEmpty
    }
    var isAwaitingReply: Bool { !awaitedReplies.isEmpty }

    /// Starts the next transaction if a message is due. The caller must call `flush`.
    func startNextTransaction() {
        guard isReady, transactionSendingEnvelope == nil, pendingCommands.isEmpty,
            transactionAwaitingFinalReply == nil || pipelinesNextEnvelope
        else {
            return
        }
        if let limit = run.options.messagesPerSession, messageCount >= limit {
            if transactionAwaitingFinalReply == nil, awaitedReplies.isEmpty { sendCommand("QUIT", .quit) }
            return
        }
        guard let message = run.takeDueMessage() else { return run.park(self) }
        messageCount += 1
        transactionSendingEnvelope = Transaction(message: message)
        if needsRSET { sendCommand("RSET", .reset) }
        needsRSET = false
        sendCommand("MAIL FROM:<\(run.mailGenerator.sender(message.number))>", .mail)
        for recipient in run.mailGenerator.recipients(message.number) {
            sendCommand("RCPT TO:<\(recipient)>", .recipient)
        }
        sendCommand("DATA", .data)
    }

    private func sendCommand(_ line: String, _ expected: AwaitedReply) {
        if usesPipelining || awaitedReplies.isEmpty {
            output.append(contentsOf: line.utf8)
            output.append(contentsOf: [0x0d, 0x0a])
            awaitedReplies.append(expected)
        } else {
            pendingCommands.append((line, expected))
        }
    }

    override func consumeInput(_ bytes: UnsafeRawBufferPointer) -> Int {
        lastProgressAt = loop.now
        var start = 0
        while !isClosed, let end = bytes[start...].firstIndex(of: 0x0a) {
            let line = UnsafeRawBufferPointer(rebasing: bytes[start...end])
            start = end + 1
            guard let code = SendSession.code(of: line) else {
                abandon("the server's response is not an SMTP reply")
                break
            }
            if line.count > 3, line[3] == 0x2d {
                detectPipeliningSupport(line)
            } else {
                detectPipeliningSupport(line)
                handleReply(code, line)
            }
        }
        if !isClosed { flush() }
        return start
    }

    private func handleReply(_ code: Int, _ line: UnsafeRawBufferPointer) {
        guard !awaitedReplies.isEmpty else { return abandon(SendSession.text(line)) }
        let isPositive = code < 400
        switch awaitedReplies.removeFirst() {
        case .greeting:
            guard isPositive else { return abandon(SendSession.text(line)) }
            sendCommand("EHLO \(run.options.helo)", .ehlo)
        case .ehlo:
            if case .starttls = run.options.tls, tls == nil { return sendCommand("STARTTLS", .startTLS) }
            if !isPositive { return sendCommand("HELO \(run.options.helo)", .helo) }
            if let login = run.options.authPlainResponse { return sendCommand("AUTH PLAIN \(login)", .login) }
            isReady = true
        case .startTLS:
            guard isPositive, case .starttls(let context) = run.options.tls else {
                return abandon(SendSession.text(line))
            }
            startTLS(context)
            // After STARTTLS, the client must discard the earlier EHLO reply and send EHLO again (RFC 3207 §4.2).
            return sendCommand("EHLO \(run.options.helo)", .ehlo)
        case .login:
            guard isPositive else { return abandon(SendSession.text(line)) }
            isReady = true
        case .helo:
            guard isPositive else { return abandon(SendSession.text(line)) }
            isReady = true
        case .reset: break
        case .mail:
            if !isPositive { recordRejection(code, line) }
        case .recipient:
            if isPositive {
                transactionSendingEnvelope?.acceptedRecipientCount += 1
            } else {
                recordRejection(code, line)
            }
        case .data: handleDataReply(code, line)
        case .dot: handleFinalReply(code, line)
        case .quit:
            close()
            return run.removeSession(self, why: nil)
        }
        if code == 421, !isClosed { return abandon(SendSession.text(line)) }
        if awaitedReplies.isEmpty, !pendingCommands.isEmpty {
            let (next, expected) = pendingCommands.removeFirst()
            sendCommand(next, expected)
        }
        startNextTransaction()
    }

    private func recordRejection(_ code: Int, _ line: UnsafeRawBufferPointer) {
        if transactionSendingEnvelope?.rejection == nil {
            transactionSendingEnvelope?.rejection = (code, SendSession.text(line))
        }
    }

    private func handleDataReply(_ code: Int, _ line: UnsafeRawBufferPointer) {
        guard var transaction = transactionSendingEnvelope else { return }
        transactionSendingEnvelope = nil
        guard code == 354 else {
            if transaction.rejection == nil { transaction.rejection = (code, SendSession.text(line)) }
            needsRSET = true
            return run.handleRejection(transaction)
        }
        (transaction.digest, transaction.size) = run.mailGenerator.appendMessage(
            transaction.message.number, stamp: transaction.message.firstAttemptAt, to: &output)
        transaction.finalDotEndOffset = totalBytesEnqueued
        transaction.dotSentAt = loop.now
        awaitedReplies.append(.dot)
        transactionAwaitingFinalReply = transaction
    }

    private func handleFinalReply(_ code: Int, _ line: UnsafeRawBufferPointer) {
        guard var transaction = transactionAwaitingFinalReply else { return }
        transactionAwaitingFinalReply = nil
        if code < 400 {
            run.recordAcceptance(transaction, reply: SendSession.text(line))
        } else {
            transaction.rejection = (code, SendSession.text(line))
            run.handleRejection(transaction)
        }
    }

    /// Closes the connection after a fatal reply or a timeout.
    private func abandon(_ why: String) {
        close()
        handleDisconnect(why)
    }

    override func handleDisconnect(_ why: String) {
        if let transaction = transactionAwaitingFinalReply {
            // If the final dot is still in the output buffer, the server cannot have accepted the message.
            if totalBytesSent >= transaction.finalDotEndOffset {
                run.handleMissingReply(transaction, why)
            } else {
                run.handleInterruption(transaction, why)
            }
        }
        if let transaction = transactionSendingEnvelope { run.handleInterruption(transaction, why) }
        transactionAwaitingFinalReply = nil
        transactionSendingEnvelope = nil
        run.removeSession(self, why: why)
    }

    func closeAfterTimeout() { abandon("timed out waiting for a reply") }

    private func detectPipeliningSupport(_ line: UnsafeRawBufferPointer) {
        guard awaitedReplies.first == .ehlo, line.count >= 14 else { return }
        if SendSession.text(line).dropFirst(4).uppercased() == "PIPELINING" {
            usesPipelining = run.options.pipelining != .off
            pipelinesNextEnvelope = run.options.pipelining == .ahead
        }
    }

    private static func code(of line: UnsafeRawBufferPointer) -> Int? {
        guard line.count >= 4 else { return nil }
        var code = 0
        for index in 0..<3 {
            guard line[index] >= 0x30, line[index] <= 0x39 else { return nil }
            code = code * 10 + Int(line[index] - 0x30)
        }
        return code
    }

    private static func text(_ line: UnsafeRawBufferPointer) -> String {
        var end = line.count
        while end > 0, line[end - 1] <= 0x20 { end -= 1 }
        return String(decoding: UnsafeRawBufferPointer(rebasing: line[..<end]), as: UTF8.self)
    }
}
