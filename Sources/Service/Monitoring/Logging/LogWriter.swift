package import Configuration
internal import EventLoop
internal import Glibc
package import Node
internal import Platform
package import Primitives
internal import Synchronization

/// Formats and writes the log on its own thread, so that a stalled log consumer never delays mail (`logs.md`, 'Log lines').
package final class LogWriter: Sendable {
    package enum Level: Int, Hashable, Comparable, Sendable {
        case debug, info, warning, error
        package static func < (a: Level, b: Level) -> Bool { a.rawValue < b.rawValue }
    }

    package enum Entry: Sendable {
        case nodeEvent(LogEvent, WallTime)
        indirect case refused(Rejection, WallTime)
        /// Any other event, with its name and fields.
        indirect case event(StaticString, Level, [Field], WallTime)
    }

    package struct Field: Sendable {
        package var key: StaticString
        package var value: String
        package init(_ key: StaticString, _ value: String) {
            self.key = key
            self.value = value
        }
    }

    /// How many entries may be queued while the log's consumer is not reading. Further entries are dropped.
    private static let maximumQueuedEntries = 200_000
    /// Formatted text is flushed when it reaches this many bytes.
    private static let flushThresholdBytes = 256 << 10
    /// Microseconds to sleep after a batch, so that a burst of lines needs only one wake-up and one write.
    private static let batchPauseMicroseconds: UInt32 = 5000

    private let settings: LogSettings
    private let inbox = Mailbox<Entry>(limit: LogWriter.maximumQueuedEntries)
    private let currentWrite = WriteInProgress()
    private let thread: SystemThread

    package init(level: Level, format: LogLineBuffer.Format, node: String, descriptor: CInt = STDOUT_FILENO) {
        let settings = LogSettings(level, format)
        self.settings = settings
        let (inbox, writing) = (inbox, currentWrite)
        let isJournal = SystemdJournal.isJournalStream(descriptor)
        thread = SystemThread("log") {
            var batch: [Entry] = []
            var text = LogLineBuffer(format)
            while inbox.receive(into: &batch) {
                let dropped = inbox.takeDroppedCount()
                if dropped > 0 {
                    batch.append(.event("log-dropped", .error, [.init("lines", String(dropped))], Clock.wall()))
                }
                let (level, format) = settings.current
                if format != text.format { text = LogLineBuffer(format) }
                let formatter = LogFormatter(node: node, level: level, isSystemdJournal: isJournal)
                for index in batch.indices {
                    formatter.append(batch[index], to: &text)
                    guard text.size >= LogWriter.flushThresholdBytes || index == batch.count - 1 else { continue }
                    writing.since.withLock { $0 = Clock.instant() }
                    text.withBytes { writeAll($0, to: descriptor) }
                    writing.since.withLock { $0 = nil }
                    text.clear()
                }
                usleep(LogWriter.batchPauseMicroseconds)
            }
        }
    }

    /// How long the current write has been waiting for the log's reader; zero if none is in progress.
    package var writeStallDuration: Duration {
        currentWrite.since.withLock { $0 }.map { Clock.instant() - $0 } ?? .zero
    }

    package func reload(_ log: Configuration.Log) { settings.set(Level(log.level), log.format) }

    package func log(_ event: StaticString, _ level: Level = .info, _ fields: [Field] = []) {
        guard level >= settings.current.level else { return }
        inbox.put(.event(event, level, fields, Clock.wall()))
    }

    package func log(_ entry: Entry) { inbox.put(entry) }

    package func log(all batch: inout [Entry]) { inbox.put(all: &batch) }

    /// Writes the queued entries and ends the thread. Waits at most two seconds for a blocked reader.
    package func stop() {
        inbox.close()
        thread.join(within: .seconds(2))
    }
}

private final class WriteInProgress: Sendable {
    let since = Mutex<Instant?>(nil)
}

/// The log settings that a reload can change.
private final class LogSettings: Sendable {
    private let state: Mutex<(level: LogWriter.Level, format: LogLineBuffer.Format)>

    init(_ level: LogWriter.Level, _ format: LogLineBuffer.Format) { state = Mutex((level, format)) }

    var current: (level: LogWriter.Level, format: LogLineBuffer.Format) { state.withLock { $0 } }

    func set(_ level: LogWriter.Level, _ format: LogLineBuffer.Format) { state.withLock { $0 = (level, format) } }
}

private func writeAll(_ text: UnsafeRawBufferPointer, to descriptor: CInt) {
    var done = 0
    while done < text.count {
        let count = write(descriptor, text.baseAddress.map { $0 + done }, text.count - done)
        if count < 0, errno == EINTR { continue }
        // The log's reader is gone, so there is nowhere to report the error.
        if count <= 0 { return }
        done += count
    }
}

extension LogWriter.Level {
    package init(_ level: Configuration.Log.Level) {
        self =
            switch level {
            case .debug: .debug
            case .info: .info
            case .warning: .warning
            case .error: .error
            }
    }
}
