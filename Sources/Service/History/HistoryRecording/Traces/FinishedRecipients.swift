internal import EventLoop
internal import Glibc
internal import Journal
internal import Primitives

/// Finds the recipients of many messages whose mail was delivered, has failed or is cancelled, in a node's journals and
/// trace files.
struct FinishedRecipients {
    struct Timeout: Error, CustomStringConvertible {
        let description = "the search took too long"
    }

    private struct Message {
        let addresses: [String]
        var finished: Set<UInt32> = []
        /// Cancelled, but not removed yet.
        var restorable: Set<UInt32> = []
    }

    /// Allows for the nodes' clocks, and for the time between the creation of a message's id and its acceptance.
    private static let timeTolerance = Duration.minutes(10)

    private let ids: Set<MessageID>
    private var messages: [MessageID: Message] = [:]

    /// Reads the files. It blocks.
    init(of ids: Set<MessageID>, in index: TraceIndex, until end: Instant) throws {
        self.ids = ids
        while try !read(index, until: end) { messages = [:] }
    }

    /// The finished addresses of each message that the files have.
    var addresses: [MessageID: Set<String>] {
        messages.mapValues { message in
            let positions = message.finished.union(message.restorable).map(Int.init)
            return Set(positions.filter(message.addresses.indices.contains).map { message.addresses[$0] })
        }
    }

    /// Returns false if a file has gone since it was listed. Its frames may then be in a new trace file.
    private mutating func read(_ index: TraceIndex, until end: Instant) throws -> Bool {
        for (journal, paths) in try index.files().reversed() {
            // A journal is opened before its messages are accepted, and last written after that.
            let missing = ids.filter { messages[$0] == nil && journal.ulid.time < $0.ulid.time + Self.timeTolerance }
            guard let first = missing.min(), let last = paths.last else { continue }
            if FinishedRecipients.isFile(last, olderThan: first) { continue }
            for path in paths {
                guard Clock.instant() < end else { throw Timeout() }
                guard try index.scan(for: Array(missing), in: path, of: journal, { add($0.record) }) else {
                    return false
                }
            }
        }
        return true
    }

    private static func isFile(_ path: String, olderThan id: MessageID) -> Bool {
        var status = stat()
        guard stat(path, &status) == 0 else { return false }
        return WallTime.epoch + .seconds(status.st_mtim.tv_sec) + timeTolerance < id.ulid.time
    }

    private mutating func add(_ record: Record) {
        switch record {
        case .accept(let accept): add(accept)
        case .outcome(let outcome):
            messages[outcome.message]?.finished.formUnion(
                outcome.results.filter(\.status.isFinal).map(\.recipientIndex))
            if let notice = outcome.notice { add(notice) }
        case .cancel(let command): update(command) { $0.finished.formUnion($1) }
        case .resend(let command, _): update(command) { $0.finished.subtract($1) }
        case .hold(let command) where command.restorableUntil != nil: update(command) { $0.restorable.formUnion($1) }
        case .hold(let command), .release(let command): update(command) { $0.restorable.subtract($1) }
        default: break
        }
    }

    private mutating func add(_ accept: AcceptRecord) {
        guard ids.contains(accept.id), messages[accept.id] == nil else { return }
        messages[accept.id] = Message(addresses: accept.recipients.map { String(decoding: $0, as: UTF8.self) })
    }

    private mutating func update(_ command: CommandRecord, _ change: (inout Message, [UInt32]) -> Void) {
        guard var message = messages.removeValue(forKey: command.message) else { return }
        let named = command.recipientIndices
        change(&message, named.isEmpty ? message.addresses.indices.map { UInt32($0) } : named)
        messages[command.message] = message
    }
}
