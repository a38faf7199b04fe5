internal import Backup
internal import Cluster
internal import Glibc
internal import Journal
internal import Node
internal import Platform
internal import Primitives
internal import QueueControl
internal import Relay
internal import Routing
internal import SMTP

let journalCommands = [
    CommandSpec(
        ["journal", "export"], "exports queued mail from a data directory, without a node",
        arguments: "DIR",
        options: [
            OptionSpec("data", "DIR", "the data directory to read (default /var/lib/baton)"),
            OptionSpec("json", nil, "prints JSON: directory, written, skipped, remaining"),
        ],
        examples: ["baton journal export /tmp/rescued --data /mnt/old-disk/baton"], run: exportJournals),
    importCommand, salvageCommand,
]

/// Reads the queue with the same code as a starting node: the frames are replayed into a node that is never started.
private func exportJournals(_ arguments: Arguments) async throws -> Int32 {
    let directory = try arguments.plain(1...1, "one output directory")[0]
    let data = arguments.text("data") ?? "/var/lib/baton"
    let files = try journalFiles(data + "/journals")
    let now = wallClock()
    var configuration = NodeConfiguration(
        cluster: "", replica: ReplicaID(node: "export", disk: DiskID(.zero)), hostname: "localhost",
        upstreams: [Upstream(name: "none", addresses: ["127.0.0.1:25"])], routes: [Route(upstreams: ["none"])], seed: 0)
    configuration.uncertain = .hold
    var node = Node(configuration: configuration, at: now)
    var damage: [String] = []
    var open: Set<MessageID> = []
    var fields: [MessageID: [String]] = [:]
    for file in files {
        node.recover(journal: file.journal, promise: nil, isMarkedDamaged: false, at: now)
        func read(_ frame: (ScannedFrame) -> Void) throws -> ScanResult {
            try scanJournal(
                file.journal, length: file.length, afterDamage: .resynchronize,
                read: { offset, count in try file.read(at: offset, count: count) }, frame: frame)
        }
        let result = try read { frame in
            switch frame.record {
            case .accept(let accept) where !accept.headerFields.isEmpty:
                fields[accept.id] = StoredField.exported(accept.headerFields)
            case .attempt(let attempt): open.insert(attempt.message)
            case .outcome(let outcome): open.remove(outcome.message)
            default: break
            }
            node.recover(frame: frame, of: file.journal)
        }
        // Ignore the repairs that a starting node would make to the file.
        _ = try node.recovered(journal: file.journal, scan: result) { _ = try read($0) }
        for gap in result.gaps { damage.append("\(file.path): \(gap)") }
    }
    let byJournal = Dictionary(files.map { ($0.journal, $0) }, uniquingKeysWith: { first, _ in first })
    let writer = try ExportWriter(directory)
    let messages = node.list(QueueFilter(), limit: .max, at: now).messages
    for (index, message) in messages.enumerated() {
        var answer = MessageAnswer(message, at: now.wall, owner: nil)
        if open.contains(message.id) { answer.uncertain = true }
        if let content = try? byJournal[message.content.journal]?.content(message.content) {
            let stored = node.envelopeOptions(of: message.id).map {
                BackupMessage(message, $0, fields: fields[message.id] ?? [])
            }
            try writer.write(answer, stored: stored, content: DotStuffing.unstuffed(content))
        } else {
            writer.skipped += 1
            damage.append("\(message.id): its content cannot be read")
        }
        writer.progress(index + 1, of: messages.count)
    }
    for line in damage { Output.error("damaged: \(line)") }
    writer.finish(json: arguments.has("json"))
    return damage.isEmpty ? 0 : 1
}

/// A journal file, opened for reading only.
private final class ReadOnlyJournal {
    let journal: JournalID
    let path: String
    let length: UInt64
    private let file: OpenJournal

    init(_ journal: JournalID, _ path: String) throws(FileError) {
        self.journal = journal
        self.path = path
        file = try OpenJournal(journal, try OpenFile(path, .read))
        length = try file.size
    }

    /// Returns fewer bytes only at the end of the file. Unreadable blocks count as damage, and do not stop the read.
    func read(at offset: UInt64, count: Int) throws(FileError) -> [UInt8] {
        try file.readAround(at: offset, count: count)
    }

    /// Reads a whole message; throws if any part is unreadable.
    func content(_ reference: ContentReference) throws -> [UInt8] {
        var bytes: [UInt8] = []
        for run in reference.runs {
            let piece = try file.read(at: run.offset, count: Int(run.count))
            guard piece.count == Int(run.count) else {
                throw CommandFailure("\(path) is truncated in the middle of a message")
            }
            bytes += piece
        }
        return bytes
    }
}

/// Opens the journal files, oldest first, so that a `.damaged` file precedes the journal that holds what was rescued from it. Skips
/// a `.damaged` file if a `.journal` file has the same id: it then holds only a truncated tail, which the journal's other copies
/// still have.
private func journalFiles(_ directory: String) throws(CommandFailure) -> [ReadOnlyJournal] {
    let names: [String]
    do throws(FileError) {
        names = try directoryEntries(directory)
    } catch {
        throw CommandFailure("\(error); give the data directory with --data")
    }
    var found: [(ULID, String)] = []
    for name in names {
        guard name.hasSuffix(".journal") || name.hasSuffix(".damaged"), let id = ULID(text: name.prefix(26)) else {
            continue
        }
        found.append((id, name))
    }
    let whole = Set(found.filter { $0.1.hasSuffix(".journal") }.map(\.0))
    found.removeAll { $0.1.hasSuffix(".damaged") && whole.contains($0.0) }
    var files: [ReadOnlyJournal] = []
    for (id, name) in found.sorted(by: { $0.0 < $1.0 }) {
        do throws(FileError) {
            files.append(try ReadOnlyJournal(JournalID(id), "\(directory)/\(name)"))
        } catch {
            throw CommandFailure(error.description)
        }
    }
    return files
}

private func wallClock() -> Now {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    let wall = Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
    return Now(instant: Instant(nanoseconds: wall * 1_000_000), wall: WallTime(milliseconds: wall))
}
