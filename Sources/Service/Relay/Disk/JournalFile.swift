internal import DataDirectory
internal import EventLoop
internal import Journal
internal import Platform
internal import Primitives

/// One journal's file, on the disk thread. It is zero-filled ahead of small writes, so that syncing them changes no metadata
/// (`architecture.md`, 'Storage rules').
struct JournalFile {
    /// The zero-fill size. It is small because an append may wait for the fill: 8 MiB took 80 ms at 100 MB/s (measured 2026-11).
    static let zeroFillChunkSize: UInt64 = 1 << 20
    private static let blockSize: UInt64 = 4096
    /// Writes of about this size or more skip zero-filling: writing every byte twice would cost more than syncing the metadata.
    private static let largeWriteThreshold: UInt64 = 48 << 10
    /// The threshold for a file whose last chunk took over a second to fill. There a slightly slower sync costs no throughput.
    private static let quietLargeWriteThreshold: UInt64 = 24 << 10

    let file: OpenJournal
    /// The offset up to which the file is zero-filled or written.
    private(set) var allocatedLength: UInt64
    /// The offset where compacted data ends; 0 if there is none.
    private var compactedEnd: UInt64
    private var grownAt = Clock.instant()

    init(_ file: OpenJournal, allocatedLength: UInt64) {
        self.file = file
        self.allocatedLength = allocatedLength
        compactedEnd = file.layout.compactedEndOffset
    }

    func write(_ bytes: ArraySlice<UInt8>, at offset: UInt64) throws(FileError) {
        try file.file.write(bytes, at: file.layout.position(of: offset))
    }

    func writeSynced(_ bytes: [UInt8], at offset: UInt64) throws(FileError) {
        try file.file.writeSynced(bytes, at: file.layout.position(of: offset))
    }

    func synchronize() throws(FileError) { try file.file.synchronizeData() }

    /// Writes and syncs frames with gaps between them. The gaps are holes in the file until the next compaction.
    mutating func write(_ extents: [(offset: UInt64, bytes: ArraySlice<UInt8>)], end: UInt64) throws(FileError) {
        if end > allocatedLength {
            try file.file.truncate(to: file.layout.position(of: end))
            allocatedLength = end
        }
        compactedEnd = end
        for extent in extents { try write(extent.bytes, at: extent.offset) }
        try synchronize()
    }

    enum SpaceAvailability: Hashable { case enough, scarce }

    func needsGrowth(upTo end: UInt64) -> Bool { end > allocatedLength }

    /// Extends the file to at least `end`: by a whole chunk, or only as needed (`.scarce`) if the disk is nearly full.
    /// It does not sync, because zeros that are lost in a crash still read as zeros.
    ///
    /// - Parameter size: The size of the pending write. The next writes are assumed to be similar.
    mutating func grow(upTo end: UInt64, chunk: UInt64, forWriteOf size: UInt64 = 0) throws(FileError)
        -> SpaceAvailability
    {
        guard end > allocatedLength else { return .enough }
        // Grow a compacted journal in smaller steps: there may be thousands, and most get few further frames.
        let chunk = compactedEnd == 0 ? chunk : min(chunk, allocatedLength - compactedEnd)
        let wanted = max(allocatedLength + chunk, JournalFile.roundedUpToBlock(end))
        let isQuiet = Clock.instant() - grownAt > .seconds(1)
        grownAt = Clock.instant()
        if size >= (isQuiet ? JournalFile.quietLargeWriteThreshold : JournalFile.largeWriteThreshold),
            file.file.allocate(wanted - allocatedLength, at: file.layout.position(of: allocatedLength))
        {
            allocatedLength = wanted
            return .enough
        }
        do throws(FileError) {
            try zeroFill(upTo: wanted)
            return .enough
        } catch {
            guard error.isDiskFull else { throw error }
            try zeroFill(upTo: JournalFile.roundedUpToBlock(end))
            return .scarce
        }
    }

    private static func roundedUpToBlock(_ end: UInt64) -> UInt64 { (end + blockSize - 1) / blockSize * blockSize }

    /// Zero-fills the file up to `end`. Zeros mark the end of the log, so stale data is never read as a frame.
    private mutating func zeroFill(upTo end: UInt64) throws(FileError) {
        let from = allocatedLength
        do throws(FileError) {
            var position = from
            while position < end {
                let count = Int(min(UInt64(zeros.count), end - position))
                try write(zeros[..<count], at: position)
                position += UInt64(count)
            }
            allocatedLength = end
        } catch {
            // Free the space that the incomplete chunk has taken.
            if error.isDiskFull { try file.file.truncate(to: file.layout.position(of: from)) }
            throw error
        }
    }
}
