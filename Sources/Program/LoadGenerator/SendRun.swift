internal import CLinux
internal import CommandSupport
internal import EventLoop
internal import Glibc

/// One run of `baton send`: hands messages to the sessions, records their outcomes, and collects the statistics.
final class SendRun {
    struct Message {
        let number: Int
        /// The wall-clock time of the first attempt in nanoseconds, which is sent in `X-Baton-Sent`.
        let firstAttemptAt: Int64
        var attemptCount: Int
    }

    let options: SendOptions
    let mailGenerator: TestMailGenerator
    let loop = CallbackLoop()
    private(set) var statistics = SendStatistics()
    private let messageLog: MessageLog?
    private var signals: SignalPipe?
    private var sessions: [ObjectIdentifier: SendSession] = [:]
    private var idleSessions: [SendSession] = []
    private var isWakeUpScheduled = false
    private var nextMessageNumber: Int
    private var isStopping = false
    private var nextServerIndex = 0
    /// Messages to retry, oldest first, each with the earliest time for its retry.
    private var retryQueue: [(message: Message, from: Int64)] = []
    private var inFlightCount = 0
    /// Connections lost since the last 250.
    private var consecutiveLostConnections = 0
    private let startedAt: Int64
    private var lastAcceptedAt: Int64

    /// The delay before a retry or reconnect. It is short compared with the failover times that a run measures.
    private static let retryDelay = Duration.milliseconds(50)

    init(_ options: SendOptions, messageLog: MessageLog?) {
        self.options = options
        self.messageLog = messageLog
        mailGenerator = TestMailGenerator(
            seed: options.seed, from: options.from, to: options.to, size: options.messageSize, runName: options.runName)
        nextMessageNumber = options.firstMessageNumber
        startedAt = loop.now
        lastAcceptedAt = loop.now
    }

    func run() {
        signals = SignalPipe(
            on: loop, onStop: { [self] in isStopping = true },
            onReport: { [self] in printLine(statistics.text(options, seconds: elapsed)) })
        loop.onTurnEnd = { [self] in
            messageLog?.flush()
            if isFinished { loop.isStopped = true }
        }
        statistics.startedAt = NanosecondClock.wall()
        for _ in 0..<options.sessionCount { connect() }
        scheduleTimeoutCheck()
        loop.run()
        for item in retryQueue { recordUnsent(item.message, "unsent", reply: "given up") }
        messageLog?.flush()
        statistics.endedAt = NanosecondClock.wall()
    }

    var elapsed: Double { Double(NanosecondClock.monotonic() - startedAt) / 1e9 }

    private var hasReachedSendLimit: Bool {
        if nextMessageNumber - options.firstMessageNumber >= options.messageCount { return true }
        guard let limit = options.durationNanoseconds else { return false }
        return loop.now - startedAt >= limit
    }

    private var isFinished: Bool { inFlightCount == 0 && (isStopping || hasReachedSendLimit && retryQueue.isEmpty) }

    // MARK: Scheduling

    /// Returns the next message that is due, retries first.
    func takeDueMessage() -> Message? {
        if let first = retryQueue.first, first.from <= loop.now {
            retryQueue.removeFirst()
            inFlightCount += 1
            return first.message
        }
        guard !isStopping, !hasReachedSendLimit, dueAt(nextMessageNumber) <= loop.now else { return nil }
        defer { nextMessageNumber += 1 }
        inFlightCount += 1
        return Message(number: nextMessageNumber, firstAttemptAt: NanosecondClock.wall(), attemptCount: 0)
    }

    private func dueAt(_ number: Int) -> Int64 {
        guard let rate = options.messagesPerSecond else { return 0 }
        return startedAt + Int64(clampedInteger(Double(number - options.firstMessageNumber) / rate * 1e9))
    }

    /// Parks a session that has nothing to send, until a message is due.
    func park(_ session: SendSession) {
        if session.isIdle { idleSessions.append(session) }
        scheduleWakeUp()
    }

    private func scheduleWakeUp() {
        guard !isWakeUpScheduled, !idleSessions.isEmpty else { return }
        var time = retryQueue.first?.from ?? .max
        if !isStopping, !hasReachedSendLimit { time = min(time, dueAt(nextMessageNumber)) }
        guard time != .max else { return }
        isWakeUpScheduled = true
        loop.runAfter(.nanoseconds(max(0, time - loop.now))) { [self] in
            isWakeUpScheduled = false
            // Wake the session that has been idle longest first, so that all sessions share the work.
            let woken = idleSessions.prefix(options.messagesPerSecond == nil ? idleSessions.count : 1)
            idleSessions.removeFirst(woken.count)
            for session in woken where !session.isClosed {
                session.startNextTransaction()
                session.flush()
            }
            scheduleWakeUp()
        }
    }

    // MARK: Outcomes

    func recordAcceptance(_ transaction: SendSession.Transaction, reply: String) {
        inFlightCount -= 1
        let latency = loop.now - transaction.dotSentAt
        lastAcceptedAt = loop.now
        consecutiveLostConnections = 0
        statistics.acceptedCount += 1
        statistics.acceptedBytes += transaction.size
        statistics.latencies.add(nanoseconds: latency)
        if let messageLog {
            let words = reply.split(separator: " ")
            let id = words.lastIndex { $0 == "as" }.flatMap { words.dropFirst($0 + 1).first } ?? ""
            messageLog.add(
                logLine(
                    transaction.message, "accepted", id: String(id), digest: transaction.digest, size: transaction.size,
                    latency: latency, recipients: transaction.acceptedRecipientCount, reply: reply))
        }
    }

    /// Records a rejection, or schedules a retry. The message was certainly not accepted.
    func handleRejection(_ transaction: SendSession.Transaction) {
        let (code, text) = transaction.rejection ?? (0, "no reply")
        statistics.rejectionsByCode[code, default: 0] += 1
        if options.shouldRetry, code < 500 {
            scheduleRetry(transaction.message)
        } else {
            inFlightCount -= 1
            recordUnsent(transaction.message, "refused", reply: text)
        }
    }

    /// Handles a connection that ended before the final dot was sent. The message was certainly not accepted.
    func handleInterruption(_ transaction: SendSession.Transaction, _ why: String) {
        statistics.interruptedCount += 1
        if options.shouldRetry {
            scheduleRetry(transaction.message)
        } else {
            inFlightCount -= 1
            recordUnsent(transaction.message, "interrupted", reply: why)
        }
    }

    /// Handles a final dot that got no reply. The message may or may not have been accepted.
    func handleMissingReply(_ transaction: SendSession.Transaction, _ why: String) {
        statistics.unansweredCount += 1
        if options.resendsUnanswered {
            scheduleRetry(transaction.message)
        } else {
            inFlightCount -= 1
            if let messageLog {
                messageLog.add(
                    logLine(
                        transaction.message, "unanswered", id: "", digest: transaction.digest, size: transaction.size,
                        latency: loop.now - transaction.dotSentAt, recipients: transaction.acceptedRecipientCount,
                        reply: why))
            }
        }
    }

    private func scheduleRetry(_ message: Message) {
        inFlightCount -= 1
        var message = message
        message.attemptCount += 1
        retryQueue.append((message, loop.now + Int64(SendRun.retryDelay.components.attoseconds / 1_000_000_000)))
        scheduleWakeUp()
    }

    private func recordUnsent(_ message: Message, _ status: String, reply: String) {
        statistics.unsentCount += 1
        if statistics.failureReason.isEmpty || status == "refused" { statistics.failureReason = reply }
        messageLog?.add(
            logLine(message, status, id: "", digest: 0, size: 0, latency: 0, recipients: 0, reply: reply))
    }

    static let logHeader =
        "number,id,status,started,ended,latency_ms,tries,recipients,digest,size,from,reply"

    private func logLine(
        _ message: Message, _ status: String, id: String, digest: UInt32, size: Int, latency: Int64, recipients: Int,
        reply: String
    ) -> String {
        let times =
            "\(SendRun.formatTimestamp(message.firstAttemptAt)),\(SendRun.formatTimestamp(NanosecondClock.wall()))"
        return
            "\(mailGenerator.runName)-\(message.number),\(id),\(status),\(times),\(fixedPoint(Double(latency) / 1e6, 3)),"
            + "\(message.attemptCount + 1),\(recipients),\(String(digest, radix: 16)),\(size),"
            + "\(singleLineCSVField(mailGenerator.sender(message.number))),\(singleLineCSVField(reply))\n"
    }

    private static func formatTimestamp(_ wall: Int64) -> String { fixedPoint(Double(wall) / 1e9, 6) }

    // MARK: Connections

    private func connect() {
        let server = options.servers[nextServerIndex % options.servers.count]
        nextServerIndex += 1
        guard let descriptor = server.connect() else { return reconnect() }
        var tls: TLSStream?
        do throws(ConnectionError) {
            if case .implicit(let context) = options.tls {
                tls = try TLSStream(client: context, descriptor: descriptor)
            }
        } catch {
            close(descriptor)
            statistics.lastDisconnectReason = error.description
            return reconnect()
        }
        let session = SendSession(descriptor: descriptor, run: self, tls: tls)
        sessions[ObjectIdentifier(session)] = session
    }

    func removeSession(_ session: SendSession, why: String?) {
        sessions[ObjectIdentifier(session)] = nil
        idleSessions.removeAll { $0 === session }
        guard let why else { return connect() }
        statistics.lostConnections += 1
        statistics.lastDisconnectReason = why
        reconnect()
    }

    private func reconnect() {
        consecutiveLostConnections += 1
        // Without retries a server that cannot be reached ends the run, once every session has tried it.
        if !options.shouldRetry, consecutiveLostConnections > 2 * options.sessionCount + options.servers.count {
            isStopping = true
            statistics.failureReason = statistics.lastDisconnectReason
        }
        loop.runAfter(SendRun.retryDelay) { [self] in
            if !isStopping { connect() }
        }
    }

    /// Checks once a second for sessions that have timed out, and ends the run after `--give-up` without progress.
    private func scheduleTimeoutCheck() {
        loop.runAfter(.seconds(1)) { [self] in
            let timeout = options.timeoutNanoseconds
            for session in Array(sessions.values) where session.isAwaitingReply {
                if loop.now - session.lastProgressAt > timeout { session.closeAfterTimeout() }
            }
            // With a low `--rate`, no message may be due for a while, which is no reason to give up.
            let isOverdue = !hasReachedSendLimit && dueAt(nextMessageNumber) < loop.now - options.giveUpAfterNanoseconds
            if loop.now - lastAcceptedAt > max(timeout, options.giveUpAfterNanoseconds),
                inFlightCount > 0 || !retryQueue.isEmpty || isOverdue
            {
                statistics.failureReason = "nothing accepted for \(options.giveUpAfterNanoseconds / 1_000_000_000) s"
                for session in Array(sessions.values) { session.closeAfterTimeout() }
                isStopping = true
            }
            scheduleTimeoutCheck()
        }
    }
}
