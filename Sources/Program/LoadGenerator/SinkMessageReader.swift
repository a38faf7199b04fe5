internal import CLinux
internal import Glibc
internal import Primitives

/// Reads one message's DATA in `baton sink`: finds the final dot, computes a checksum, and extracts the number that
/// `baton send` gave it.
///
/// The checksum covers the dot-stuffed content from `X-Baton-Number` (or else from the body) to the end, because relays
/// add fields above. Memory use is bounded for any message size, except with `--keep`.
struct SinkMessageReader {
    private(set) var checksum = CRC32C()
    /// The number of bytes that the checksum covers.
    private(set) var checksummedByteCount = 0
    /// The value of `X-Baton-Number`, `RUN-NUMBER`; empty if the field is missing.
    private(set) var messageNumber: [UInt8] = []
    /// Microseconds since 1970 of the first try, from `X-Baton-Sent`.
    private(set) var firstAttemptMicroseconds: Int64 = 0
    /// The whole dot-stuffed message; filled only with `--keep`.
    private(set) var savedContent: [UInt8] = []
    private let savesContent: Bool
    private var isInHeader = true
    /// The last two bytes consumed. A dot ends the message only after CRLF; the initial value allows an empty message.
    private var lastTwoBytes: (UInt8, UInt8) = (0x0d, 0x0a)
    private static let maximumHeaderBytes = 64 << 10

    init(keeps: Bool) { self.savesContent = keeps }

    /// Consumes as many bytes as it can, and reports whether the final dot was among them.
    mutating func read(_ bytes: UnsafeRawBufferPointer) -> (taken: Int, isComplete: Bool) {
        let (end, isComplete) = findFinalDot(bytes)
        let content = UnsafeRawBufferPointer(rebasing: bytes[..<end])
        if isInHeader {
            // The header is parsed only when it is complete. Until then nothing is consumed.
            guard let start = readHeader(content, isLast: isComplete) else { return (0, false) }
            isInHeader = false
            saveIfEnabled(content)
            updateChecksum(UnsafeRawBufferPointer(rebasing: content[start...]))
        } else {
            saveIfEnabled(content)
            updateChecksum(content)
        }
        if end >= 2 {
            lastTwoBytes = (bytes[end - 2], bytes[end - 1])
        } else if end == 1 {
            lastTwoBytes = (lastTwoBytes.1, bytes[0])
        }
        return (isComplete ? end + 3 : end, isComplete)
    }

    /// Returns (offset of the final dot, true) if it is found, or else (number of bytes that are certainly content, false).
    private func findFinalDot(_ bytes: UnsafeRawBufferPointer) -> (Int, Bool) {
        guard let base = bytes.baseAddress else { return (0, false) }
        var from = 0
        while from < bytes.count, let found = memchr(base + from, 0x2e, bytes.count - from) {
            let dot = UnsafeRawPointer(found) - base
            from = dot + 1
            let before = dot >= 1 ? bytes[dot - 1] : lastTwoBytes.1
            let beforeThat = dot >= 2 ? bytes[dot - 2] : dot == 1 ? lastTwoBytes.1 : lastTwoBytes.0
            guard before == 0x0a, beforeThat == 0x0d else { continue }
            if dot + 2 >= bytes.count {
                if dot + 1 < bytes.count, bytes[dot + 1] != 0x0d { continue }
                return (dot, false)
            }
            if bytes[dot + 1] == 0x0d, bytes[dot + 2] == 0x0a { return (dot, true) }
        }
        return (bytes.count, false)
    }

    /// Returns the offset at which the checksum starts; nil if the header is still incomplete.
    private mutating func readHeader(_ bytes: UnsafeRawBufferPointer, isLast: Bool) -> Int? {
        var line = 0
        var start: Int?
        while line < bytes.count {
            guard let newline = bytes[line...].firstIndex(of: 0x0a) else { break }
            let next = newline + 1
            if newline - line <= 1 { return start ?? next }
            if let value = SinkMessageReader.value(of: "x-baton-number:", bytes, line, next) {
                messageNumber = Array(value)
                start = line
            } else if let value = SinkMessageReader.value(of: "x-baton-sent:", bytes, line, next) {
                firstAttemptMicroseconds = value.reduce(0) { ($0 &* 10) &+ Int64($1) &- 0x30 }
            }
            line = next
        }
        return isLast || bytes.count > SinkMessageReader.maximumHeaderBytes ? start ?? 0 : nil
    }

    private static func value(
        of name: StaticString, _ bytes: UnsafeRawBufferPointer, _ line: Int, _ end: Int
    ) -> Slice<UnsafeRawBufferPointer>? {
        let length = name.utf8CodeUnitCount
        guard end - line > length else { return nil }
        for index in 0..<length where bytes[line + index] | 0x20 != name.utf8Start[index] | 0x20 { return nil }
        var first = line + length
        while first < end, bytes[first] == 0x20 { first += 1 }
        var last = end
        while last > first, bytes[last - 1] <= 0x20 { last -= 1 }
        return bytes[first..<last]
    }

    private mutating func updateChecksum(_ bytes: UnsafeRawBufferPointer) {
        checksum.update(bytes.bytes)
        checksummedByteCount += bytes.count
    }

    private mutating func saveIfEnabled(_ bytes: UnsafeRawBufferPointer) {
        if savesContent { savedContent.append(contentsOf: bytes) }
    }
}
