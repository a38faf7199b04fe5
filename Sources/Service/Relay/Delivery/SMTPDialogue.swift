internal import EventLoop
internal import MailHistory
package import Primitives

/// The SMTP transcript of one attempt, without content and secrets: the connection's start, then MAIL to the last reply.
package struct SMTPDialogue: Hashable, Sendable {
    package enum Speaker: UInt8, Hashable, Sendable {
        case baton, upstream, annotation

        /// The released word in JSON.
        package var name: String {
            switch self {
            case .baton: "baton"
            case .upstream: "upstream"
            case .annotation: "note"
            }
        }
    }

    package struct Line: Hashable, Sendable {
        package var time: WallTime
        package var speaker: Speaker
        /// The line without its CRLF.
        package var text: String
    }

    package var upstream: String
    /// `host[address]:port`.
    package var remote: String
    package var attempt: UInt32
    package var lines: [Line]

    /// Replaces the lines that quote an erased address with a marker. `time` is when the message was accepted.
    func redacted(_ erasures: Erasures, at time: WallTime) -> SMTPDialogue {
        var dialogue = self
        for index in lines.indices where erasures.hasErasedAddress(in: lines[index].text, at: time) {
            dialogue.lines[index].text = Erasures.erasedTextMarker
        }
        return dialogue
    }
}

/// Records a connection's SMTP transcript. It runs for every message, so it stores raw bytes and leaves parsing to the reader.
struct DialogueRecorder {
    private var setupTranscript: [UInt8] = []
    private var transcript: [UInt8] = []
    /// The offset in `transcript` of each unfinished transaction, oldest first.
    private var transactionOffsets: [(transaction: UInt64, place: Int)] = []
    private var hasBegunTransaction = false
    private var hasEndedTransaction = false
    /// Whether the oldest transaction's final dot was sent. Everything recorded before the dot belongs to that transaction.
    private var isDotWritten = false

    /// Caps the transcript's size, in case a server sends endless replies.
    private static let maximumTranscriptSize = 32 << 10

    mutating func add(_ speaker: SMTPDialogue.Speaker, _ bytes: UnsafeRawBufferPointer) {
        let room =
            DialogueRecorder.maximumTranscriptSize - (hasBegunTransaction ? transcript.count : setupTranscript.count)
        guard bytes.count > 0, room > 0 else { return }
        let kept = UnsafeRawBufferPointer(rebasing: bytes[..<min(room, bytes.count)])
        if hasBegunTransaction {
            DialogueRecorder.write(speaker, kept, to: &transcript)
        } else {
            DialogueRecorder.write(speaker, kept, to: &setupTranscript)
        }
    }

    mutating func annotate(_ text: String) {
        var text = text
        text.withUTF8 { add(.annotation, UnsafeRawBufferPointer($0)) }
    }

    /// Records bytes sent to the upstream. For a login, only the mechanism's name is recorded.
    mutating func add(_ bytes: [UInt8], isLogin: Bool) {
        guard isLogin else { return bytes.withUnsafeBytes { add(.baton, $0) } }
        let words = bytes.split(separator: 0x20)
        let isCommand = words.first?.elementsEqual("AUTH".utf8) == true && words.count > 1
        annotate(
            isCommand
                ? "AUTH \(String(decoding: words[1].prefix { $0 > 0x20 }, as: UTF8.self))" : "AUTH continuation")
    }

    mutating func begin(_ transaction: UInt64) {
        hasBegunTransaction = true
        transactionOffsets.append((transaction, transcript.count))
    }

    /// Marks the final dot, where the transcript of a pipelined next transaction begins.
    mutating func markFinalDot() {
        startNextTranscript()
        isDotWritten = true
    }

    private mutating func startNextTranscript() {
        if !isDotWritten, transactionOffsets.count > 1 { transactionOffsets[1].place = transcript.count }
    }

    /// Removes and returns a transaction's transcript; nil if the transaction never began.
    mutating func end(_ transaction: UInt64) -> RecentDialogues.Transcript? {
        guard let index = transactionOffsets.firstIndex(where: { $0.transaction == transaction }) else { return nil }
        startNextTranscript()
        if index == 0 { isDotWritten = false }
        let place = transactionOffsets.remove(at: index).place
        let ended = transcript.withUnsafeBytes { Array(copying: $0[place...]) }
        // Keep the next transaction's commands, which may have been sent already.
        let next = transactionOffsets.first?.place ?? transcript.count
        transcript.removeFirst(next)
        for index in transactionOffsets.indices { transactionOffsets[index].place -= next }
        defer { hasEndedTransaction = true }
        return RecentDialogues.Transcript(
            setupTranscript: setupTranscript, transaction: ended,
            size: ended.count + (hasEndedTransaction ? 0 : setupTranscript.count))
    }

    private static func write(_ speaker: SMTPDialogue.Speaker, _ bytes: UnsafeRawBufferPointer, to words: inout [UInt8])
    {
        let time = Clock.wall().milliseconds.littleEndian
        words.makeRoom(for: 13 + bytes.count)
        words.append(addingCapacity: 13 + bytes.count) { output in
            output.withUnsafeMutableBufferPointer { buffer, initialized in
                let room = UnsafeMutableRawBufferPointer(
                    rebasing: UnsafeMutableRawBufferPointer(buffer)[initialized...])
                room.storeBytes(of: time, as: Int64.self)
                room.storeBytes(of: UInt32(bytes.count).littleEndian, toByteOffset: 8, as: UInt32.self)
                room[12] = speaker.rawValue
                UnsafeMutableRawBufferPointer(rebasing: room[13...]).copyMemory(from: bytes)
                initialized += 13 + bytes.count
            }
        }
    }
}

/// Recent transcripts, in memory. Failures have a separate buffer, so that successes do not evict them. Confined to the loop.
struct RecentDialogues {
    struct Transcript {
        var setupTranscript: [UInt8]
        var transaction: [UInt8]
        /// The length of the text in bytes. All transcripts of a connection share one `setupTranscript`, which is counted once.
        var size: Int
    }

    private struct StoredDialogue {
        var message: MessageID
        var attempt: UInt32
        var upstream: String
        var remote: String
        var transcript: Transcript

        /// The bytes counted toward `limit`: the text, plus an estimate for this struct and the overhead of its allocations.
        var size: Int { transcript.size + 200 }
    }

    private struct DialogueBuffer {
        var entries = Deque<StoredDialogue>()
        var size = 0
    }

    /// The size of each buffer in bytes, enough for about ten thousand transcripts.
    static let maximumBufferSize = 4 << 20

    private var successBuffer = DialogueBuffer()
    private var failureBuffer = DialogueBuffer()

    mutating func keep(
        _ words: Transcript, of message: MessageID, attempt: UInt32, at upstream: String, _ remote: String,
        isSmooth: Bool
    ) {
        let kept = StoredDialogue(
            message: message, attempt: attempt, upstream: upstream, remote: remote, transcript: words)
        if isSmooth {
            RecentDialogues.add(kept, to: &successBuffer)
        } else {
            RecentDialogues.add(kept, to: &failureBuffer)
        }
    }

    private static func add(_ one: StoredDialogue, to memory: inout DialogueBuffer) {
        memory.entries.append(one)
        memory.size += one.size
        while memory.size > maximumBufferSize, let oldest = memory.entries.popFirst() { memory.size -= oldest.size }
    }

    func transcripts(_ message: MessageID) -> [SMTPDialogue] {
        var found: [SMTPDialogue] = []
        for memory in [successBuffer, failureBuffer] {
            for index in 0..<memory.entries.count where memory.entries[index].message == message {
                let one = memory.entries[index]
                found.append(
                    SMTPDialogue(
                        upstream: one.upstream, remote: one.remote, attempt: one.attempt,
                        lines: RecentDialogues.lines(one.transcript.setupTranscript)
                            + RecentDialogues.lines(one.transcript.transaction)))
            }
        }
        return found.sorted { $0.attempt < $1.attempt }
    }

    private static func lines(_ words: [UInt8]) -> [SMTPDialogue.Line] {
        var lines: [SMTPDialogue.Line] = []
        var reader = ByteReader(words)
        while let milliseconds: Int64 = try? reader.read(), let count: UInt32 = try? reader.read(),
            let number: UInt8 = try? reader.read(), let speaker = SMTPDialogue.Speaker(rawValue: number),
            let bytes = try? reader.readBytes(count: Int(count))
        {
            for line in String(decoding: bytes, as: UTF8.self).unicodeScalars.split(whereSeparator: {
                $0 == "\r" || $0 == "\n"
            }) {
                lines.append(
                    SMTPDialogue.Line(time: WallTime(milliseconds: milliseconds), speaker: speaker, text: String(line)))
            }
        }
        return lines
    }
}
