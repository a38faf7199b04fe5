internal import CLinux
internal import Glibc

/// One run of `baton sink`: its sessions, its `--book` file and its statistics.
final class SinkRun {
    let loop = CallbackLoop()
    var replies: SinkReplies
    let replyDelay: Duration
    var statistics = SinkStatistics()
    /// The complete reply to EHLO.
    let ehloReply: [UInt8]
    private let messageLog: MessageLog?
    private let saveDirectory: String?
    private let messageLimit: Int?
    private var listener: SinkListener?
    private var signals: SignalPipe?
    private var sessions: Set<ObjectIdentifier> = []
    private var connectionCount = 0

    init(
        replies: SinkReplies, replyDelay: Duration, ehloReply: [String], messageLog: MessageLog?,
        saveDirectory: String?,
        messageLimit: Int?
    ) {
        self.replies = replies
        self.replyDelay = replyDelay
        self.messageLog = messageLog
        self.saveDirectory = saveDirectory
        self.messageLimit = messageLimit
        let lines = ["sink.invalid"] + ehloReply
        self.ehloReply = Array(
            lines.enumerated().map { "250\($0.offset == lines.count - 1 ? " " : "-")\($0.element)\r\n" }.joined().utf8)
    }

    var savesContent: Bool { saveDirectory != nil }

    /// Serves a listening socket until a signal arrives or `--count` is reached.
    func run(listening descriptor: Int32) {
        signals = SignalPipe(
            on: loop, onStop: { [self] in loop.isStopped = true }, onReport: { [self] in printLine(statistics.text) })
        listener = SinkListener(descriptor: descriptor, run: self)
        loop.run()
    }

    static let logHeader = "number,time,from,recipients,digest,size,connection"

    func recordArrival(
        _ content: SinkMessageReader, from sender: [UInt8], to recipients: [UInt8], recipients count: Int,
        connection: Int
    ) {
        let wall = NanosecondClock.wall()
        statistics.record(content, recipients: count, at: wall)
        // First, so that every row of the book has its file.
        if let saveDirectory { save(content, in: saveDirectory) }
        if let messageLog {
            let number = String(decoding: content.messageNumber, as: UTF8.self)
            let addresses = singleLineCSVField(String(decoding: recipients, as: UTF8.self))
            messageLog.add(
                "\(singleLineCSVField(number)),\(fixedPoint(Double(wall) / 1e9, 6)),"
                    + "\(singleLineCSVField(String(decoding: sender, as: UTF8.self))),\(addresses),"
                    + "\(String(content.checksum.value, radix: 16)),\(content.checksummedByteCount),\(connection)\n")
            // Before the reply, so that the file has every message that a client knows to be delivered.
            messageLog.flush()
        }
        if let messageLimit, statistics.arrivalCount >= messageLimit {
            // Stop at the end of this turn, after the reply has been sent.
            loop.runAfter(.zero) { [self] in loop.isStopped = true }
        }
    }

    func addSession(_ descriptor: Int32) {
        connectionCount += 1
        statistics.connectionCount += 1
        let session = SinkSession(descriptor: descriptor, run: self, connectionNumber: connectionCount)
        if !session.isClosed { sessions.insert(ObjectIdentifier(session)) }
        statistics.peakSessionCount = max(statistics.peakSessionCount, sessions.count)
    }

    func removeSession(_ session: SinkSession) { sessions.remove(ObjectIdentifier(session)) }

    /// Writes the message without dot-stuffing to `N.eml.part`, and renames it to `N.eml` when it is complete.
    private func save(_ content: SinkMessageReader, in directory: String) {
        var mail: [UInt8] = []
        mail.reserveCapacity(content.savedContent.count)
        var isLineStart = true
        for byte in content.savedContent {
            if isLineStart, byte == 0x2e {
                isLineStart = false
                continue
            }
            mail.append(byte)
            isLineStart = byte == 0x0a
        }
        let path = "\(directory)/\(statistics.arrivalCount).eml"
        let descriptor = baton_open(path + ".part", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else { return printLine("baton sink: cannot write \(path)", to: 2) }
        var written = 0
        while written < mail.count {
            let count = mail.withUnsafeBytes {
                write(descriptor, $0.baseAddress?.advanced(by: written), $0.count - written)
            }
            if count <= 0 { break }
            written += count
        }
        close(descriptor)
        rename(path + ".part", path)
    }
}

/// The listening socket. It accepts all pending connections in one turn.
private final class SinkListener: WatchedDescriptor {
    private unowned let run: SinkRun

    init(descriptor: Int32, run: SinkRun) {
        self.run = run
        super.init(descriptor: descriptor)
        run.loop.add(self)
    }

    override func handleReadable() {
        while true {
            let type = Int32(SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
            let accepted = accept4(descriptor, nil, nil, type)
            if accepted < 0 { return }
            run.addSession(accepted)
        }
    }
}
