package import DataDirectory
internal import Glibc
package import Journal
package import Platform
package import Primitives

/// The trace file that one compaction of a journal writes: `history/ID.END.journal`.
///
/// It holds, without content, the frames since the previous compaction and all earlier frames of the messages that this compaction
/// drops. Together, the parts hold all frames in order. The last file with a message's `accept` has all its frames.
package struct TracePart: Sendable {
    let journal: JournalID
    let end: UInt64
    let path: String

    /// The parts among these file names, by journal and then oldest first.
    static func all(among names: [String], in directory: DataDirectory) -> [TracePart] {
        names.compactMap { name in
            let pieces = name.utf8.split(separator: UInt8(ascii: ".")).map { Substring($0) }
            guard pieces.count == 3, pieces[2] == "journal", let id = ULID(text: pieces[0]), let end = UInt64(pieces[1])
            else { return nil }
            return TracePart(journal: JournalID(id), end: end, path: "\(directory.historyPath)/\(name)")
        }.sorted { ($0.journal, $0.end) < ($1.journal, $1.end) }
    }

    package struct Writer {
        private let journal: JournalID
        private let previousEnd: UInt64
        private(set) var bytes: [UInt8] = []
        /// The journal offset that a reader will infer for the next frame. If the real one differs, a `position` frame is added.
        private var nextOffset: UInt64 = 0

        package init(_ journal: JournalID, after previousEnd: UInt64) {
            self.journal = journal
            self.previousEnd = previousEnd
        }

        package var size: Int { bytes.count }

        /// - Parameters:
        ///   - record: What `TraceFilter` keeps of the frame.
        ///   - isRetained: The frame concerns only messages that stay in the journal.
        package mutating func add(_ record: Record, of frame: ScannedFrame, isRetained: Bool = false)
            throws(EncodingTooLong)
        {
            guard !isRetained || frame.offset >= previousEnd else { return }
            if frame.offset != nextOffset { try append(.position(frame.offset), epoch: frame.header.epoch) }
            nextOffset = try frame.offset + append(record, epoch: frame.header.epoch)
        }

        /// Marks a gap that came from another node, so that the history learns that no part has its frames.
        package mutating func addGap(_ frame: ScannedFrame) throws(EncodingTooLong) {
            if frame.offset >= previousEnd { try add(.gap, of: frame) }
        }

        /// Truncates the part. No frame may be added afterwards.
        mutating func truncate(to size: Int) { bytes.removeLast(bytes.count - size) }

        @discardableResult
        private mutating func append(_ record: Record, epoch: UInt64) throws(EncodingTooLong) -> UInt64 {
            let start = bytes.count
            try Frame.append(record, epoch: epoch, journal: journal, offset: UInt64(start), to: &bytes)
            return UInt64(bytes.count - start)
        }

        /// Writes the part, but never overwrites one: the local journal may have been replaced since by a copy with fewer frames.
        package func write(end: UInt64, in directory: DataDirectory) throws(FileError) {
            let digits = String(end)
            // Pad the offset, so that the names sort by age.
            let name = "\(journal).\(String(repeating: "0", count: max(0, 12 - digits.count)))\(digits).journal"
            guard access("\(directory.historyPath)/\(name)", F_OK) != 0 else { return }
            do throws(FileError) {
                try writeFileAtomically(name, in: directory.historyPath, bytes)
            } catch {
                unlink("\(directory.historyPath)/\(name).new")
                throw error
            }
        }
    }
}

/// Visits the intact frames of a journal or trace file. Frames of a `TracePart` get their original journal offsets.
package func scanTraceFrames(
    of journal: JournalID, in file: OpenFile, from start: UInt64 = 0, epoch: UInt64 = 0,
    _ visit: (ScannedFrame) throws -> Void
) throws {
    let source = try OpenJournal(journal, file)
    let range = start..<max(start, try source.size)
    try scanTraceFrames(of: journal, in: source, range: range, epoch: epoch, shift: 0, visit)
}

/// Scans a part of a file. `shift` is the difference between journal offsets and the file's own at the part's start.
func scanTraceFrames(
    of journal: JournalID, in source: OpenJournal, range: Range<UInt64>, epoch: UInt64 = 0, shift: UInt64,
    _ visit: (ScannedFrame) throws -> Void
) throws {
    var shift = shift
    // Use a small read buffer, to leave memory for the queue.
    _ = try scanJournal(
        journal, from: range.lowerBound, epoch: epoch, length: range.upperBound, afterDamage: .resynchronize,
        window: 256 << 10, read: { try source.read(at: $0, count: $1) },
        frame: { frame in
            if case .position(let offset) = frame.record { return shift = offset &- frame.end }
            var frame = frame
            frame.offset &+= shift
            try visit(frame)
        })
}
