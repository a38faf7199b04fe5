internal import Glibc
internal import Platform
internal import Synchronization

/// Temporary storage for large messages until their last byte has arrived: only then is it known whether they need repair,
/// which can change their first lines.
///
/// All sessions share one unlinked file in the data directory, divided into slots, so a message costs no descriptor and a crash
/// leaves nothing behind. Nothing is synced, since no message in it has been acknowledged. `write` and `read` block.
final class ContentSpool: Sendable {
    static let slotSize = 256 << 10

    struct Extent: Sendable {
        fileprivate let offset: UInt64
        let count: Int
    }

    private struct Slots {
        var file: OpenFile?
        var free: [UInt64] = []
        var count = 0
    }

    /// For reads and writes.
    let thread = WorkThread("spool")
    /// Separate, so that a long repair does not delay messages that need none.
    let repairThread = WorkThread("repair")
    private let path: String
    private let slots = Mutex(Slots())

    init(directory: String) { path = directory + "/incoming" }

    /// The caller releases the extents, also after an error.
    func write(_ bytes: [UInt8], to extents: inout [Extent]) throws(FileError) {
        for start in stride(from: 0, to: bytes.count, by: Self.slotSize) {
            let piece = bytes[start...].prefix(Self.slotSize)
            let extent = Extent(offset: allocate(), count: piece.count)
            extents.append(extent)
            try file().write(piece, at: extent.offset)
        }
    }

    func read(_ extent: Extent) throws(FileError) -> [UInt8] {
        let bytes = try file().read(at: extent.offset, count: extent.count)
        guard bytes.count == extent.count else { throw FileError("read", path, code: EIO) }
        return bytes
    }

    /// The file is closed, and its disk space freed, with the last extent.
    func release(_ extents: [Extent]) {
        guard !extents.isEmpty else { return }
        thread.begin { [self] in
            slots.withLock { slots in
                slots.free += extents.map(\.offset)
                if slots.free.count == slots.count { slots = Slots() }
            }
        }
    }

    private func allocate() -> UInt64 {
        slots.withLock { slots in
            if let offset = slots.free.popLast() { return offset }
            slots.count += 1
            return UInt64((slots.count - 1) * Self.slotSize)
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
