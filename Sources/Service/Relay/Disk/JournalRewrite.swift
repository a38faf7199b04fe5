internal import DataDirectory
internal import Glibc
internal import Journal
internal import Platform
internal import Primitives

/// Rewrites a journal's file in another layout. An atomic rename replaces the old file, so a crash leaves one complete file.
struct JournalRewrite: Sendable {
    /// The suffix of the temporary file. Leftover files with this suffix are deleted at start-up.
    static let temporaryFileSuffix = ".new"
    private static let chunkSize: UInt64 = 1 << 20

    let source: OpenJournal
    private let target: OpenJournal

    /// Writes everything below the layout's tail. The caller has to `install` or `discard` the result.
    init(
        _ journal: JournalID, from source: OpenJournal, at path: String, layout: JournalLayout, gaps: [CompactionGap]
    ) throws(FileError) {
        self.source = source
        target = OpenJournal(
            try OpenFile.openWaitingForDescriptor(path + JournalRewrite.temporaryFileSuffix, .create), layout: layout)
        do throws(FileError) {
            try target.file.truncate(to: 0)
            for position in layout.extentTablePositions {
                try target.file.write(layout.encodedExtentTable(of: journal, at: position)[...], at: position)
            }
            for (index, extent) in layout.extents.enumerated() {
                // Each extent ends with a gap frame, which overwrites the header of the first dropped frame.
                try copy(extent.range, to: extent.position)
                guard index < gaps.count else { continue }
                let position = extent.position + (gaps[index].range.lowerBound - extent.range.lowerBound)
                try target.file.write(gaps[index].frame(of: journal)[...], at: position)
            }
        } catch {
            discard()
            throw error
        }
    }

    /// Adds frames to the tail, and syncs the file.
    func append(_ range: Range<UInt64>) throws(FileError) {
        try copy(range, to: target.layout.position(of: range.lowerBound))
        try target.file.synchronize()
    }

    private func copy(_ range: Range<UInt64>, to position: UInt64) throws(FileError) {
        for offset in stride(from: range.lowerBound, to: range.upperBound, by: Int(JournalRewrite.chunkSize)) {
            let count = Int(min(JournalRewrite.chunkSize, range.upperBound - offset))
            let bytes = try source.read(at: offset, count: count)
            guard bytes.count == count else { throw FileError("read all of", source.path, code: ENODATA) }
            try target.file.write(bytes[...], at: position + (offset - range.lowerBound))
        }
    }

    func discard() { unlink(target.path) }

    /// Replaces the old file. An error must end the process, because it is unknown which file a restart would find.
    func install(in directory: DataDirectory) throws(FileError) -> OpenJournal {
        do throws(FileError) {
            guard rename(target.path, source.path) == 0 else { throw FileError("rename", target.path) }
            try synchronizeDirectory(directory.journalsPath)
            // Reopen the file under its final name, so that errors name the journal.
            return OpenJournal(try OpenFile.openWaitingForDescriptor(source.path, .readWrite), layout: target.layout)
        } catch {
            throw error.isDiskFull ? FileError("replace (the disk is full)", source.path, code: EIO) : error
        }
    }
}

extension OpenJournal {
    /// Durably removes everything from this offset on, and returns the file to use afterwards.
    func truncated(_ journal: JournalID, to end: UInt64, in directory: DataDirectory) throws(FileError) -> OpenJournal {
        guard end > 0, end < layout.compactedEndOffset else {
            try file.truncate(to: end == 0 ? 0 : layout.position(of: end))
            try file.synchronize()
            return end < layout.compactedEndOffset ? OpenJournal(file) : self
        }
        // Rewrite the file: its extent table lists extents beyond the new end, and cannot be changed in place safely.
        let rewrite = try JournalRewrite(
            journal, from: self, at: path + ".truncated", layout: layout.truncated(to: end), gaps: [])
        do throws(FileError) {
            try rewrite.append(end..<end)
        } catch {
            rewrite.discard()
            throw error
        }
        return try rewrite.install(in: directory)
    }
}
