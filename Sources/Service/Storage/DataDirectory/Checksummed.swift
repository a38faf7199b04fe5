internal import Primitives

/// Wraps bytes in a magic number and a checksum, so that damage is detected.
enum Checksummed {
    static func wrap(_ body: [UInt8], magic: UInt32) -> [UInt8] {
        var writer = ByteWriter(reserving: body.count + 8)
        writer.write(magic)
        writer.bytes.append(contentsOf: body)
        var checksum = CRC32C()
        checksum.update(writer.bytes)
        writer.write(checksum.value)
        return writer.bytes
    }

    /// A reader for the body; nil if the magic number or the checksum is wrong.
    static func unwrap(_ bytes: [UInt8], magic: UInt32) -> ByteReader? {
        guard bytes.count >= 8 else { return nil }
        var checksum = CRC32C()
        checksum.update(bytes[..<(bytes.count - 4)])
        var tail = ByteReader(bytes, in: bytes.count - 4..<bytes.count)
        var head = ByteReader(bytes, in: 0..<bytes.count - 4)
        do throws(MalformedBytes) {
            guard try tail.read(UInt32.self) == checksum.value, try head.read(UInt32.self) == magic else { return nil }
            return head
        } catch {
            return nil
        }
    }
}
