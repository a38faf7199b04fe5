internal import Primitives

/// The records file: a format byte (2), then parts. A part consists of its length (4 bytes), the CRC-32C of its content
/// (4 bytes, both little-endian), a version vector, and records that override those of earlier parts. The first part is
/// a full snapshot. Changes are appended as further parts until they are as large as the snapshot; then the file is
/// rewritten.
///
/// A crash can tear only the last part. That part was never announced to a peer, so it is skipped. Earlier damage makes
/// the file unreadable. Format 1 had a single part without a length.
extension RecordsTable {
    static let format: UInt8 = 2
    private static let partHeaderSize = 8

    /// Encodes the table as a file with a single part.
    func encoded() -> [UInt8] {
        [RecordsTable.format] + RecordsTable.encodePart(digest.heads, Array(records.values), reserving: bytes)
    }

    static func encodePart(_ heads: [RecordsDigest.WriterVersion], _ records: [ClusterRecord], reserving bytes: Int = 0)
        -> [UInt8]
    {
        var writer = ByteWriter(reserving: partHeaderSize + bytes + heads.count * 64)
        writer.write(UInt64(0))
        writer.write(heads)
        writer.write(records)
        var checksum = CRC32C()
        checksum.update(writer.bytes[partHeaderSize...])
        withUnsafeBytes(of: UInt32(writer.bytes.count - partHeaderSize).littleEndian) {
            writer.bytes.replaceSubrange(0..<4, with: $0)
        }
        withUnsafeBytes(of: checksum.value.littleEndian) { writer.bytes.replaceSubrange(4..<8, with: $0) }
        return writer.bytes
    }

    init(file bytes: [UInt8]) throws(RecordsError) {
        do throws(MalformedBytes) {
            guard let format = bytes.first else { throw MalformedBytes("the file is empty") }
            self.init()
            switch format {
            case 1: try readSinglePartFile(bytes)
            case RecordsTable.format: try readParts(bytes)
            default:
                throw MalformedBytes(
                    "the file has format \(format), but this version supports format \(RecordsTable.format)")
            }
        } catch {
            throw .unreadable(error.reason)
        }
    }

    private mutating func readSinglePartFile(_ bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes, in: 1..<bytes.count)
        let checksum: UInt32 = try reader.read()
        guard RecordsTable.hasValidChecksum(reader.position..<bytes.count, of: bytes, checksum) else {
            throw MalformedBytes("checksum mismatch")
        }
        try read(part: reader.position..<bytes.count, of: bytes)
    }

    private mutating func readParts(_ bytes: [UInt8]) throws(MalformedBytes) {
        var start = 1
        repeat {
            guard start + RecordsTable.partHeaderSize < bytes.count else {
                if start == 1 { throw MalformedBytes("the file is truncated") }
                return
            }
            var reader = ByteReader(bytes, in: start..<bytes.count)
            let length: UInt32 = try reader.read()
            let checksum: UInt32 = try reader.read()
            guard length > 0, Int(length) <= reader.remaining else {
                if start == 1 { throw MalformedBytes("the file is truncated") }
                return
            }
            let range = reader.position..<reader.position + Int(length)
            guard RecordsTable.hasValidChecksum(range, of: bytes, checksum) else {
                if start > 1, range.upperBound == bytes.count { return }
                throw MalformedBytes("checksum mismatch in the section at byte \(start)")
            }
            try read(part: range, of: bytes)
            start = range.upperBound
        } while start < bytes.count
    }

    private static func hasValidChecksum(_ range: Range<Int>, of bytes: [UInt8], _ checksum: UInt32) -> Bool {
        var found = CRC32C()
        found.update(bytes[range])
        return found.value == checksum
    }

    private mutating func read(part range: Range<Int>, of bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes, in: range)
        let heads = try reader.readHeads()
        let records = try reader.readRecords()
        guard reader.isAtEnd else { throw MalformedBytes("unexpected data after the last record") }
        for record in records { put(record) }
        replaceVersionVector(Dictionary(heads.map { ($0.node, $0.through) }) { max($0, $1) })
    }
}
