package import Primitives

/// Maps a journal's offsets to positions in its file (`queue.md`, 'Compaction').
///
/// A file that was never compacted holds each byte at its offset. A compacted one consists of a table, the extents that
/// the table lists, a copy of the table, and the tail, to which frames are appended. Offsets in no extent read as
/// zeros.
package struct JournalLayout: Hashable, Sendable {
    /// A range of journal offsets, and the file position at which it starts.
    package struct Extent: Hashable, Sendable {
        package let range: Range<UInt64>
        package let position: UInt64
    }

    private static let magic: UInt32 = 0x5854_42fc
    /// The table starts with the magic number, the number of extents and the tail's offset. A checksum follows the
    /// extents.
    private static let tableHeaderLength = 16
    /// The table's second copy is aligned to this block size, so that it survives damage to the first copy and can be found.
    private static let blockSize: UInt64 = 4096

    package private(set) var extents: [Extent] = []
    /// The offset up to which the file is compacted; 0 if it never was.
    package private(set) var compactedEndOffset: UInt64 = 0
    package private(set) var uncompactedFilePosition: UInt64 = 0
    package private(set) var extentTablePositions: [UInt64] = []

    package init() {}

    /// - Parameter ranges: Ascending, disjoint, and below `compactedEndOffset`.
    private init(ranges: [Range<UInt64>], compactedEndOffset: UInt64) {
        let tableLength = UInt64(JournalLayout.tableLength(extents: ranges.count))
        var position = tableLength
        for range in ranges {
            extents.append(Extent(range: range, position: position))
            position += range.upperBound - range.lowerBound
        }
        position = (position + JournalLayout.blockSize - 1) / JournalLayout.blockSize * JournalLayout.blockSize
        extentTablePositions = [0, position]
        (self.compactedEndOffset, uncompactedFilePosition) = (compactedEndOffset, position + tableLength)
    }

    /// A layout that keeps only the headers of these gaps.
    package init(omitting gaps: [CompactionGap], tail: UInt64) {
        var ranges: [Range<UInt64>] = []
        var start: UInt64 = 0
        for gap in gaps {
            ranges.append(start..<gap.range.lowerBound + UInt64(FrameHeader.size))
            start = gap.range.upperBound
        }
        self.init(ranges: ranges + [start..<tail], compactedEndOffset: tail)
    }

    /// The layout after the journal is truncated to `end`, an offset in its compacted part.
    package func truncated(to end: UInt64) -> JournalLayout {
        let ranges = extents.filter { $0.range.lowerBound < end }.map { $0.range.clamped(to: 0..<end) }
        return JournalLayout(ranges: ranges, compactedEndOffset: end)
    }

    // MARK: Offsets

    package func position(of offset: UInt64) -> UInt64 {
        precondition(offset >= compactedEndOffset, "the compacted part of a journal never changes")
        return uncompactedFilePosition + (offset - compactedEndOffset)
    }

    package func endOffset(ofFile size: UInt64) -> UInt64 {
        if size >= uncompactedFilePosition { return compactedEndOffset + (size - uncompactedFilePosition) }
        guard let last = extents.last(where: { $0.position < size }) else { return 0 }
        return min(last.range.upperBound, last.range.lowerBound + (size - last.position))
    }

    /// The parts of a range that the file stores, in order.
    package func storedExtents(_ range: Range<UInt64>) -> [Extent] {
        let first = extents.partitioningIndex { $0.range.upperBound > range.lowerBound }
        var parts = extents[first...].prefix { $0.range.lowerBound < range.upperBound }.map { extent in
            let part = range.clamped(to: extent.range)
            return Extent(range: part, position: extent.position + (part.lowerBound - extent.range.lowerBound))
        }
        if range.upperBound > compactedEndOffset {
            let start = max(range.lowerBound, compactedEndOffset)
            parts.append(Extent(range: start..<range.upperBound, position: position(of: start)))
        }
        return parts
    }

    // MARK: The table

    private static func tableLength(extents: Int) -> Int { tableHeaderLength + 16 * extents + 4 }

    package func encodedExtentTable(of journal: JournalID, at position: UInt64) -> [UInt8] {
        var writer = ByteWriter(reserving: JournalLayout.tableLength(extents: extents.count))
        writer.write(JournalLayout.magic)
        writer.write(UInt32(extents.count))
        writer.write(compactedEndOffset)
        for extent in extents {
            writer.write(extent.range.lowerBound)
            writer.write(extent.range.upperBound)
        }
        writer.write(JournalLayout.checksum(writer.bytes[...], journal, position))
        return writer.bytes
    }

    /// The table's checksum. Like a frame's, it includes the journal's id and the position, so that mail content cannot be
    /// mistaken for a table.
    private static func checksum(_ bytes: ArraySlice<UInt8>, _ journal: JournalID, _ position: UInt64) -> UInt32 {
        var seed = ByteWriter()
        seed.write(journal.ulid)
        seed.write(position)
        var checksum = CRC32C()
        checksum.update(seed.bytes)
        checksum.update(bytes)
        return checksum.value
    }

    /// Reads a file's layout from untrusted bytes. A file without an intact table is treated as never compacted; if it
    /// was compacted, the scan then reports damage at its start.
    package init<Failure>(
        of journal: JournalID, size: UInt64, read: (_ position: UInt64, _ count: Int) throws(Failure) -> [UInt8]
    ) throws(Failure) {
        self.init()
        for position in stride(from: 0, to: size, by: Int(JournalLayout.blockSize)) {
            let head = try read(position, FrameHeader.size)
            guard head.count == FrameHeader.size else { return }
            if position == 0, case .header = FrameHeader.parse(head, journal: journal, offset: 0) { return }
            guard let length = JournalLayout.tableLength(head: head), UInt64(length) <= size - position,
                let layout = JournalLayout(table: try read(position, length), of: journal, at: position)
            else { continue }
            self = layout
            return
        }
    }

    private static func tableLength(head: [UInt8]) -> Int? {
        var reader = ByteReader(head, in: 0..<head.count)
        do throws(MalformedBytes) {
            guard try reader.read(UInt32.self) == magic else { return nil }
            return tableLength(extents: Int(try reader.read(UInt32.self)))
        } catch {
            return nil
        }
    }

    private init?(table bytes: [UInt8], of journal: JournalID, at position: UInt64) {
        guard JournalLayout.tableLength(head: bytes) == bytes.count else { return nil }
        var reader = ByteReader(bytes, in: 8..<bytes.count)
        do throws(MalformedBytes) {
            let tail: UInt64 = try reader.read()
            var ranges: [Range<UInt64>] = []
            while reader.remaining > 4 {
                let (start, end): (UInt64, UInt64) = (try reader.read(), try reader.read())
                guard ranges.last?.upperBound ?? 0 <= start, start <= end, end <= tail else { return nil }
                ranges.append(start..<end)
            }
            guard tail < 1 << 62, try reader.read() == JournalLayout.checksum(bytes.dropLast(4), journal, position)
            else { return nil }
            self.init(ranges: ranges, compactedEndOffset: tail)
        } catch {
            return nil
        }
    }
}
