internal import DataDirectory
internal import Glibc
internal import Journal
internal import Node
internal import Platform
internal import Primitives

extension ContentReference {
    /// The run's bytes, if the cached frame contains all of them.
    func cachedBytes(_ run: ContentPiece) -> ArraySlice<UInt8>? {
        guard let cachedSegment, run.offset >= cachedSegmentOffset else { return nil }
        let start = run.offset - cachedSegmentOffset
        guard start + UInt64(run.byteCount) <= UInt64(cachedSegment.count) else { return nil }
        return cachedSegment[Int(start)..<Int(start) + Int(run.byteCount)]
    }

    var isInMemory: Bool { byteRanges.allSatisfy { cachedBytes($0) != nil } }
}

extension JournalFiles {
    /// Reads up to `limit` bytes from the start of a message; nil after a read error. Blocks.
    func read(_ content: ContentReference, limit: Int) -> [UInt8]? {
        var bytes: [UInt8] = []
        for run in content.byteRanges where bytes.count < limit {
            let count = min(Int(run.byteCount), limit - bytes.count)
            if let slice = content.cachedBytes(run) {
                bytes.append(contentsOf: slice.prefix(count))
                continue
            }
            guard case .success(let read) = read(content.journal, at: run.offset, count: count) else { return nil }
            bytes.append(contentsOf: read)
        }
        return bytes
    }

    /// Nil if the frame cannot be read.
    func acceptRecord(at offset: UInt64, of journal: JournalID) -> AcceptRecord? {
        try? AcceptRecord.read(at: offset, of: journal) { try read(journal, at: $0, count: $1).get() }
    }

    /// Reads exactly `count` bytes of a journal. A short read is an error.
    func read(_ journal: JournalID, at offset: UInt64, count: Int) -> Result<[UInt8], FileError> {
        guard let file = self[journal] else { return .failure(FileError("read", "journal \(journal)", code: ENOENT)) }
        // Compaction may have dropped the message meanwhile. Its range would read as zeros, which must not be sent.
        guard file.containsBytes(offset, count: count) else {
            return .failure(FileError("read", file.path, code: ENODATA))
        }
        do throws(FileError) {
            let bytes = try file.read(at: offset, count: count)
            return bytes.count == count ? .success(bytes) : .failure(FileError("read all of", file.path, code: ENODATA))
        } catch {
            return .failure(error)
        }
    }
}
