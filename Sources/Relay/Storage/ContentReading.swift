internal import Glibc
internal import Journal
internal import Node
internal import Platform
internal import Primitives

extension ContentReference {
    /// What of a run stands in the frame that is in memory.
    func inMemory(_ run: ContentPiece) -> ArraySlice<UInt8>? {
        guard let frame, run.offset >= frameOffset else { return nil }
        let start = run.offset - frameOffset
        guard start + UInt64(run.count) <= UInt64(frame.count) else { return nil }
        return frame[Int(start)..<Int(start) + Int(run.count)]
    }

    var isInMemory: Bool { runs.allSatisfy { inMemory($0) != nil } }
}

extension JournalFiles {
    /// Up to `limit` bytes of a message, from its beginning; nil when they can't be read. Blocks: for a thread that may.
    func read(_ content: ContentReference, limit: Int) -> [UInt8]? {
        var bytes: [UInt8] = []
        for run in content.runs where bytes.count < limit {
            let count = min(Int(run.count), limit - bytes.count)
            if let slice = content.inMemory(run) {
                bytes.append(contentsOf: slice.prefix(count))
                continue
            }
            guard case .success(let read) = read(content.journal, at: run.offset, count: count) else { return nil }
            bytes.append(contentsOf: read)
        }
        return bytes
    }

    /// One piece of a journal, as a whole.
    func read(_ journal: JournalID, at offset: UInt64, count: Int) -> Result<[UInt8], FileError> {
        guard let file = self[journal] else { return .failure(FileError("read", "journal \(journal)", code: ENOENT)) }
        // Zeros must never pass for the content of a message that was dropped while it was being read.
        guard file.stores(offset, count: count) else { return .failure(FileError("read", file.path, code: ENODATA)) }
        do throws(FileError) {
            let bytes = try file.read(at: offset, count: count)
            return bytes.count == count ? .success(bytes) : .failure(FileError("read all of", file.path, code: ENODATA))
        } catch {
            return .failure(error)
        }
    }
}
