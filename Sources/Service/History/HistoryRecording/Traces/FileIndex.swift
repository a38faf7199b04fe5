internal import DataDirectory
internal import Glibc
internal import Journal
internal import Platform
internal import Primitives

/// The index of one journal or trace file. Its complete blocks are in a file of their own, so its memory does not grow.
///
/// That file is never synced. Blocks that are missing, damaged or about other frames are built again.
struct FileIndex: Sendable {
    /// A range of the indexed file to scan.
    struct Part: Sendable {
        let range: Range<UInt64>
        let shift: UInt64
    }

    private let journal: JournalID
    private let isGrowing: Bool
    private let path: String
    /// The indexed file's inode and compacted length. One of them changes whenever the file is rewritten.
    private var identity: [UInt8] = []
    private var indexer: FrameIndexer
    private var savedBlockCount = 0
    /// The lowest and the highest id in the blocks.
    private var messages: ClosedRange<MessageID>?
    /// What follows damage. It is not indexed, so every lookup scans it.
    private var rest: Part?

    init(of journal: JournalID, isGrowing: Bool, storedAt path: String) {
        (self.journal, self.isGrowing, self.path) = (journal, isGrowing, path)
        indexer = FrameIndexer(journal)
    }

    /// Whether a lookup need not even open the file. An erasure rewrites a trace file, but keeps its ids.
    func rulesOut(_ ids: [MessageID]) -> Bool { !isGrowing && !mayMention(ids) }

    private func mayMention(_ ids: [MessageID]) -> Bool {
        rest != nil || ids.contains { messages?.contains($0) == true }
    }

    mutating func update(from file: OpenJournal) throws {
        let current = try file.identity
        if identity != current {
            identity = current
            restart(after: savedBlocks())
        }
        let size = try file.size
        while try !indexer.update(length: size, read: { try file.read(at: $0, count: $1) }) { restart(after: []) }
        include(indexer.blocks)
        // Only a journal is padded with zeros.
        let isComplete = indexer.end >= size || isGrowing && indexer.endsCleanly
        rest = isComplete ? nil : Part(range: indexer.end..<size, shift: indexer.shift)
    }

    /// Call `update` first.
    mutating func parts(mentioning ids: [MessageID], in file: OpenJournal) throws -> [Part] {
        guard mayMention(ids) else { return [] }
        var saved = savedBlocks().prefix(savedBlockCount)
        if saved.count < savedBlockCount {
            saved = []
            restart(after: [])
            try update(from: file)
        }
        let blocks = (saved + indexer.blocks).filter { $0.namesOwner || ids.contains(where: $0.mayMention) }
        return blocks.map { Part(range: $0.range, shift: $0.shift) } + (rest.map { [$0] } ?? [])
    }

    /// Moves the complete blocks from memory to the disk.
    mutating func save(in folder: String) throws(FileError) {
        let complete = indexer.blocks.dropLast()
        guard !complete.isEmpty else { return }
        try makeDirectory(folder)
        let (file, end) = (try OpenFile(path, .create), UInt64(savedBlockCount * FrameBlock.encodedSize))
        try file.truncate(to: end)
        try file.write(complete.flatMap { $0.encoded(seed: identity) }[...], at: end)
        savedBlockCount += complete.count
        indexer.removeCompleteBlocks()
    }

    private func savedBlocks() -> [FrameBlock] {
        // An unreadable index is built again, like a damaged one. If that cannot be saved, `save` throws.
        FrameBlock.decodeAll((try? readFile(path)) ?? [], seed: identity)
    }

    private mutating func restart(after saved: [FrameBlock]) {
        (indexer, savedBlockCount, messages) = (FrameIndexer(journal, after: saved.last), saved.count, nil)
        include(saved)
    }

    private mutating func include(_ blocks: [FrameBlock]) {
        for ids in blocks.compactMap(\.messages) {
            let known = messages ?? ids
            messages = min(known.lowerBound, ids.lowerBound)...max(known.upperBound, ids.upperBound)
        }
    }
}

extension OpenJournal {
    fileprivate var identity: [UInt8] {
        get throws(FileError) {
            var status = stat()
            guard fstat(file.descriptor, &status) == 0 else { throw FileError("stat", path) }
            var writer = ByteWriter()
            writer.write(UInt64(status.st_ino))
            writer.write(layout.compactedEndOffset)
            return writer.bytes
        }
    }
}
