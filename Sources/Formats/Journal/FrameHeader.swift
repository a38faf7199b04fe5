package import Primitives

/// The 32 bytes before each frame's body.
///
/// Little-endian: magic 4, format 1, kind 1, flags 2, epoch 8, body length 4, header CRC-32C 4, body CRC-32C 4,
/// reserved 4. Both checksums are seeded with the journal's id and the frame's offset, so neither a misplaced frame nor
/// mail content that imitates a frame passes. The header checksum covers all other header fields, including the body
/// checksum, so the header stays verifiable after the body's disk space was freed (all zeros).
package struct FrameHeader: Hashable, Sendable {
    package static let size = 32
    package static let maximumBody = 1 << 20
    /// The larger body limit for `accept` frames. The frame still fits into one message to a peer.
    package static let maximumAcceptBody = (4 << 20) - size
    package static let formatVersion: UInt8 = 1
    /// The first four bytes of every frame. The first of them, 0xfb, never occurs in UTF-8 text.
    static let magic: UInt32 = 0x4e54_42fb

    package var kind: UInt8
    /// Always zero in this version. A frame with flags was written by a newer version, and is kept but not interpreted.
    package var flags: UInt16 = 0
    package var epoch: UInt64
    package var bodyLength: Int
    package var headerChecksum: UInt32
    package var bodyChecksum: UInt32

    package var frameLength: Int { FrameHeader.size + bodyLength }
    package var isGap: Bool { kind == FrameKind.gap.rawValue }
    /// The bytes that the frame occupies on disk. For a `gap` frame, only the header is stored.
    package var storedLength: Int { isGap ? FrameHeader.size : frameLength }

    static func maximumBody(ofKind kind: UInt8) -> Int {
        switch FrameKind(rawValue: kind) {
        case .accept, .acceptWithCursor: maximumAcceptBody
        case .gap: Int(CompactionGap.maximumLength) - size
        default: maximumBody
        }
    }

    /// The result of parsing 32 bytes of a journal file as a header.
    package enum ParseResult: Hashable, Sendable {
        case header(FrameHeader)
        /// All zeros: nothing was written here yet.
        case zeros
        /// The checksum is valid, but the frame has a format that this version cannot read.
        case newerFormat(UInt8)
        /// Not a header of this journal at this offset.
        case bad
    }

    /// Parses the header at `index` of `bytes`, for a frame at `offset` of `journal`.
    ///
    /// - Precondition: At least 32 bytes follow `index`.
    package static func parse(
        _ bytes: [UInt8], at index: Int = 0, journal: JournalID, offset: UInt64
    ) -> ParseResult {
        precondition(index >= 0 && bytes.count - index >= size)
        return bytes.withUnsafeBytes { all in
            parse(UnsafeRawBufferPointer(rebasing: all[index..<index + size]), journal: journal, offset: offset)
        }
    }

    /// - Precondition: `bytes` has at least 32 bytes.
    static func parse(_ bytes: UnsafeRawBufferPointer, journal: JournalID, offset: UInt64) -> ParseResult {
        guard load(bytes, 0, UInt32.self) == magic else {
            return bytes.prefix(size).allSatisfy { $0 == 0 } ? .zeros : .bad
        }
        let checksum = load(bytes, 20, UInt32.self)
        guard headerChecksum(bytes, journal: journal, offset: offset) == checksum else { return .bad }
        guard bytes[4] == formatVersion else { return .newerFormat(bytes[4]) }
        let length = load(bytes, 16, UInt32.self)
        guard length <= maximumBody || length <= maximumBody(ofKind: bytes[5]) else { return .bad }
        return .header(
            FrameHeader(
                kind: bytes[5],
                // Nonzero reserved bytes count as a flag, because only a newer version sets them.
                flags: load(bytes, 6, UInt16.self) | (load(bytes, 28, UInt32.self) == 0 ? 0 : 0x8000),
                epoch: load(bytes, 8, UInt64.self), bodyLength: Int(length), headerChecksum: checksum,
                bodyChecksum: load(bytes, 24, UInt32.self)))
    }

    /// Fills in the header at the start of `frame`, which already contains the body.
    ///
    /// - Parameter omitted: For a gap, the length of the dropped bytes after its header.
    package static func writeHeader(
        _ frame: UnsafeMutableRawBufferPointer, kind: UInt8, epoch: UInt64, journal: JournalID, offset: UInt64,
        omitted: Int = 0
    ) {
        let body = UnsafeRawBufferPointer(rebasing: frame[size...])
        store(magic, frame, 0)
        store(formatVersion, frame, 4)
        store(kind, frame, 5)
        store(UInt16(0), frame, 6)
        store(epoch, frame, 8)
        store(UInt32(body.count + omitted), frame, 16)
        store(bodyChecksum(body, journal: journal, offset: offset), frame, 24)
        store(UInt32(0), frame, 28)
        let header = UnsafeRawBufferPointer(rebasing: frame[..<size])
        store(headerChecksum(header, journal: journal, offset: offset), frame, 20)
    }

    static func headerChecksum(_ header: UnsafeRawBufferPointer, journal: JournalID, offset: UInt64) -> UInt32 {
        // Gather the fields for a single update: one call per field would cost more than the checksum itself.
        func part<T: BitwiseCopyable>(_ offset: Int, _ type: T.Type) -> T {
            header.loadUnaligned(fromByteOffset: offset, as: type)
        }
        let covered = (
            checksumSeed(journal, offset), part(0, UInt64.self), part(8, UInt64.self), part(16, UInt32.self),
            part(24, UInt32.self), part(28, UInt32.self)
        )
        var checksum = CRC32C()
        withUnsafeBytes(of: covered) { checksum.update($0.bytes) }
        return checksum.value
    }

    /// The checksum of a frame's body. `offset` is that of the frame's header.
    static func bodyChecksum(_ body: UnsafeRawBufferPointer, journal: JournalID, offset: UInt64) -> UInt32 {
        var checksum = CRC32C()
        withUnsafeBytes(of: checksumSeed(journal, offset)) { checksum.update($0.bytes) }
        checksum.update(body.bytes)
        return checksum.value
    }

    /// The 24 bytes with which both checksums are seeded.
    private static func checksumSeed(_ journal: JournalID, _ offset: UInt64) -> (UInt64, UInt64, UInt64) {
        (journal.ulid.high.littleEndian, journal.ulid.low.littleEndian, offset.littleEndian)
    }
}

private func load<T: FixedWidthInteger>(_ bytes: UnsafeRawBufferPointer, _ offset: Int, _ type: T.Type) -> T {
    T(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: type))
}

private func store<T: FixedWidthInteger>(_ value: T, _ bytes: UnsafeMutableRawBufferPointer, _ offset: Int) {
    bytes.storeBytes(of: value.littleEndian, toByteOffset: offset, as: T.self)
}
