internal import EventLoop
internal import Glibc
internal import Journal
internal import Platform
package import Primitives

/// What finished messages went through, kept when their journal is deleted: for each journal a file of the same frames
/// without the contents, in the same format, so that one scan reads both. Bounded by age and size.
package final class History: Sendable {
    package struct Limits: Hashable, Sendable {
        package var age = Duration.days(7)
        package var size = ByteCount.gibibytes(1)
        package init() {}
    }

    private let directory: DataDirectory
    private let limits: Limits

    init(directory: DataDirectory, limits: Limits = Limits()) {
        self.directory = directory
        self.limits = limits
    }

    /// Extracts a journal that is about to be deleted. History is no mail: a failure here keeps nobody from going on.
    func keep(_ journal: JournalID, _ file: OpenJournal) {
        if file.layout.tail > 0 || files().contains(where: { $0.hasPrefix("\(journal).0") }) {
            try? keepLastPart(journal, file)
        } else {
            try? keepExtract(journal, file)
        }
        bound()
    }

    private func keepExtract(_ journal: JournalID, _ file: OpenJournal) throws {
        var extract = Extract(journal: journal)
        try scanHistory(of: journal, in: file.file) { extract.add($0) }
        try writeFile("\(journal).journal", in: directory.historyPath, extract.bytes)
    }

    /// A journal that was compacted has parts instead of one extract.
    private func keepLastPart(_ journal: JournalID, _ file: OpenJournal) throws {
        var part = HistoryPart.Writer(journal, after: 0)
        var end: UInt64 = 0
        try scanHistory(of: journal, in: file.file) { frame in
            part.add(frame, isRetained: false)
            end = frame.end
        }
        try part.write(end: end, in: directory)
    }

    /// Drops the oldest files beyond the limits.
    func bound() {
        var left = limits.size.bytes
        let oldest = Clock.wall() + (Duration.zero - limits.age)
        for name in files().sorted(by: >) {
            let path = directory.historyPath + "/" + name
            var status = stat()
            guard stat(path, &status) == 0 else { continue }
            let size = UInt64(status.st_size)
            if size > left || WallTime(milliseconds: Int64(status.st_mtim.tv_sec) * 1000) < oldest {
                unlink(path)
                left = size > left ? 0 : left
            } else {
                left -= size
            }
        }
    }

    private func files() -> [String] {
        ((try? directoryEntries(directory.historyPath)) ?? []).filter { $0.hasSuffix(".journal") }
    }

    /// A message's life as this node's disk knows it; nil when no file names it. Blocks: for a thread that may.
    func trace(_ id: MessageID, until end: Instant = .distantFuture) -> Trace? {
        var builder = TraceBuilder(id, node: directory.replica.node)
        for (journal, paths) in History.files(in: directory) {
            // Within one node ids only grow: a journal that was opened after a message was taken holds nothing of it, unless
            // it was moved there from a damaged one.
            guard journal.ulid < id.ulid || !builder.isFound else { break }
            // The newest file that has the accept has all of the message's frames.
            for path in paths.reversed() {
                guard Clock.instant() < end else { return nil }
                guard let file = try? OpenFile(path, .read) else { continue }
                var next = builder
                next.begin(journal)
                try? scanHistory(of: journal, in: file) { next.add($0) }
                guard next.home == journal else { continue }
                builder = next
                break
            }
        }
        return builder.finish()
    }

    /// The files that hold each journal's frames, oldest first: the parts that compaction left, then the journal or its extract.
    static func files(in directory: DataDirectory) -> [(journal: JournalID, paths: [String])] {
        // Listed first: a journal that is deleted meanwhile is in the history by then.
        let journals = (try? directory.journals()) ?? []
        let names = (try? directoryEntries(directory.historyPath)) ?? []
        var paths = Dictionary(grouping: HistoryPart.all(among: names, in: directory), by: \.journal)
            .mapValues { $0.map(\.path) }
        for journal in journals { paths[journal, default: []].append(directory.journalPath(journal)) }
        for name in names where name.hasSuffix(".journal") {
            if let id = ULID(text: name.dropLast(8)) { paths[JournalID(id)] = [directory.historyPath + "/" + name] }
        }
        return paths.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }
}

/// The frames of a journal without contents.
private struct Extract {
    let journal: JournalID
    var bytes: [UInt8] = []

    init(journal: JournalID) { self.journal = journal }

    mutating func add(_ frame: ScannedFrame) {
        guard let record = frame.record.withoutContent else { return }
        Frame.append(record, epoch: frame.header.epoch, journal: journal, offset: UInt64(bytes.count), to: &bytes)
    }
}
