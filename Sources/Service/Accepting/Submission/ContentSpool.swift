internal import Glibc
internal import Platform
internal import Synchronization

/// Temporary storage for large messages until their last byte has arrived. They cannot be journaled earlier, because a defect near
/// the end may require a repair that changes the first lines.
///
/// All sessions share one unlinked file in the data directory, divided into slots, so a message costs no descriptor and a crash
/// leaves nothing behind. Nothing is synced, since no message in it has been acknowledged. `write` and `read` block.
final class ContentSpool: Sendable {
    private static let maximumSlotSize = 256 << 10
    /// Slots are multiples of a block, so the file has no holes. On a file system mounted with `discard`, deleting a file with
    /// 10,000 holes blocked the spool's thread for over 30 s.
    private static let blockSize = 4 << 10

    struct Extent: Sendable {
        fileprivate let offset: UInt64
        fileprivate let slotSize: Int
        let byteCount: Int
    }

    private struct Slots {
        var file: OpenFile?
        /// The offsets of free slots, by their size.
        var freeOffsetsBySize: [Int: [UInt64]] = [:]
        var usedCount = 0
        var end: UInt64 = 0
    }

    /// The thread for the spool's reads and writes.
    let thread = WorkThread("spool")
    /// Repairs have their own thread, so that a long repair does not delay messages that need none.
    let repairThread = WorkThread("repair")
    fileprivate let directory: String
    private var path: String { directory + "/incoming" }
    private let slots = Mutex(Slots())

    init(directory: String) { self.directory = directory }

    /// Writes the bytes and appends their locations to `extents`, which the caller must release even after an error.
    func write(_ bytes: [UInt8], to extents: inout [Extent]) throws(FileError) {
        for start in stride(from: 0, to: bytes.count, by: Self.maximumSlotSize) {
            let piece = bytes[start...].prefix(Self.maximumSlotSize)
            let extent = allocate(piece.count)
            extents.append(extent)
            try file().write(piece, at: extent.offset)
        }
    }

    func read(_ extent: Extent) throws(FileError) -> [UInt8] {
        let bytes = try file().read(at: extent.offset, count: extent.byteCount)
        guard bytes.count == extent.byteCount else { throw FileError("read", path, code: EIO) }
        return bytes
    }

    /// Frees the extents' slots. When none is left in use, the file is closed, which frees its disk space.
    func release(_ extents: [Extent]) {
        guard !extents.isEmpty else { return }
        thread.enqueue { [self] in
            slots.withLock { slots in
                for extent in extents { slots.freeOffsetsBySize[extent.slotSize, default: []].append(extent.offset) }
                slots.usedCount -= extents.count
                if slots.usedCount == 0 { slots = Slots() }
            }
        }
    }

    /// Takes the smallest free slot that fits, or adds one at the end of the file.
    private func allocate(_ count: Int) -> Extent {
        let needed = (count + Self.blockSize - 1) / Self.blockSize * Self.blockSize
        return slots.withLock { slots in
            slots.usedCount += 1
            for size in stride(from: needed, through: Self.maximumSlotSize, by: Self.blockSize) {
                if let offset = slots.freeOffsetsBySize[size]?.popLast() {
                    return Extent(offset: offset, slotSize: size, byteCount: count)
                }
            }
            defer { slots.end += UInt64(needed) }
            return Extent(offset: slots.end, slotSize: needed, byteCount: count)
        }
    }

    private func file() throws(FileError) -> OpenFile {
        try slots.withLock { slots throws(FileError) in
            if let file = slots.file { return file }
            let file = try OpenFile(path, .create)
            guard unlink(path) == 0 else { throw FileError("remove", path) }
            slots.file = file
            return file
        }
    }
}

extension Pipeline {
    /// The directory for temporary files.
    package var spoolDirectory: String { spool.directory }
}
