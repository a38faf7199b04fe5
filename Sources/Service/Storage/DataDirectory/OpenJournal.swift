package import Journal
package import Platform
package import Primitives

/// A journal's file. Callers use journal offsets, which `JournalLayout` maps to file positions if the file is compacted.
package final class OpenJournal: Sendable {
    package let file: OpenFile
    package let layout: JournalLayout

    package init(_ file: OpenFile, layout: JournalLayout = JournalLayout()) {
        self.file = file
        self.layout = layout
    }

    package convenience init(_ journal: JournalID, _ file: OpenFile) throws(FileError) {
        let layout = try JournalLayout(of: journal, size: try file.size) { (position, count) throws(FileError) in
            try file.readToleratingBadBlocks(at: position, count: count)
        }
        self.init(file, layout: layout)
    }

    package var path: String { file.path }

    /// The offset at which the file ends.
    package var size: UInt64 {
        get throws(FileError) { layout.endOffset(ofFile: try file.size) }
    }

    /// Reads up to `count` bytes; fewer at the end of the file. Ranges that compaction has dropped read as zeros.
    package func read(at offset: UInt64, count: Int) throws(FileError) -> [UInt8] {
        try readAcrossExtents(offset, count) { (position, count) throws(FileError) in
            try file.read(at: position, count: count)
        }
    }

    /// Like `read`, but unreadable blocks appear as damaged data instead of an error (`OpenFile.readToleratingBadBlocks`).
    package func readToleratingBadBlocks(at offset: UInt64, count: Int) throws(FileError) -> [UInt8] {
        try readAcrossExtents(offset, count) { (position, count) throws(FileError) in
            try file.readToleratingBadBlocks(at: position, count: count)
        }
    }

    /// Whether the file still has all of these bytes, which compaction might have dropped.
    package func containsBytes(_ offset: UInt64, count: Int) -> Bool {
        offset >= layout.compactedEndOffset
            || layout.storedExtents(offset..<offset + UInt64(count)).reduce(0) { $0 + $1.range.count } == count
    }

    private func readAcrossExtents(
        _ offset: UInt64, _ count: Int, _ read: (UInt64, Int) throws(FileError) -> [UInt8]
    ) throws(FileError) -> [UInt8] {
        guard offset < layout.compactedEndOffset else { return try read(layout.position(of: offset), count) }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(count)
        for extent in layout.storedExtents(offset..<offset + UInt64(count)) {
            pad(&bytes, to: Int(extent.range.lowerBound - offset))
            let part = try read(extent.position, extent.range.count)
            bytes.append(contentsOf: part)
            if part.count < extent.range.count { return bytes }
        }
        pad(&bytes, to: count)
        return bytes
    }

    private func pad(_ bytes: inout [UInt8], to count: Int) {
        while bytes.count < count { bytes.append(contentsOf: zeros.prefix(count - bytes.count)) }
    }
}

/// Linux may cache the data of one write as one folio, and then accounts the whole folio to each small write into it.
package let zeros = [UInt8](repeating: 0, count: 64 << 10)
