internal import Glibc
internal import Primitives

/// Checksums of what a reader sees of a message: its author, visible recipients, subject and body. They omit what differs when
/// an application composes the same message again: the other header fields, MIME boundaries and content ids.
package struct ContentSketch: Sendable {
    private var header = CRC32C()
    private var body = CRC32C()
    /// The time of day in the `Date` field, in seconds.
    private(set) var dateHeaderSecondOfDay: Int32?
    private var unreadHeaderByteCount = 0
    private var partialLine: [UInt8] = []

    /// Reads the header, which must be complete in the message's first piece. The caller must then pass that piece to `add`.
    package init(header piece: [UInt8]) {
        var (isVisible, length) = (false, 0)
        _ = ContentSketch.forEachLine(of: piece[...]) { line in
            length += line.count
            if line[0] != 0x20, line[0] != 0x09 {
                isVisible =
                    line.hasCaseInsensitivePrefix("subject:") || line.hasCaseInsensitivePrefix("to:")
                    || line.hasCaseInsensitivePrefix("cc:") || line.hasCaseInsensitivePrefix("from:")
                    || line.hasCaseInsensitivePrefix("reply-to:")
            }
            if isVisible { header.update(line.span.bytes) }
            if line.hasCaseInsensitivePrefix("date:") {
                dateHeaderSecondOfDay = ContentSketch.timeOfDay(line.dropFirst(5))
            }
            return line.count > 2
        }
        unreadHeaderByteCount = length
    }

    /// Hashes of the header, and of header and body. The multiplication spreads them over all bits.
    var headerHash: UInt64 { (UInt64(header.value) + 1) &* 0x9e37_79b9_7f4a_7c15 }
    package var contentHash: UInt64 { (headerHash ^ UInt64(body.value)) &* 0x9e37_79b9_7f4a_7c15 }

    package mutating func add(_ piece: [UInt8]) {
        let text = partialLine.isEmpty ? piece.dropFirst(unreadHeaderByteCount) : (partialLine + piece)[...]
        // Sum whole runs of lines, because starting a checksum costs more than summing a line.
        var (runStart, position) = (text.startIndex, text.startIndex)
        let end = ContentSketch.forEachLine(of: text) { line in
            if line.isGenerated {
                body.update(text[runStart..<position])
                runStart = position + line.count
            }
            position += line.count
            return true
        }
        body.update(text[runStart..<position])
        (unreadHeaderByteCount, partialLine) = (0, Array(text.dropFirst(end).prefix(1000)))
    }

    /// Adds the envelope of a message that is split into one copy for each recipient.
    package mutating func add(recipients: [[UInt8]]) {
        for address in recipients { header.update(address.span.bytes) }
    }

    /// Visits complete lines while `visit` returns true, and returns their total length.
    @inline(__always)
    private static func forEachLine(of text: ArraySlice<UInt8>, _ visit: (UnsafeBufferPointer<UInt8>) -> Bool) -> Int {
        text.withUnsafeBufferPointer { bytes in
            guard let base = bytes.baseAddress else { return 0 }
            var start = 0
            while let found = memchr(base + start, 0x0a, bytes.count - start) {
                let count = UnsafeRawPointer(found) - UnsafeRawPointer(base + start) + 1
                start += count
                if !visit(UnsafeBufferPointer(start: base + start - count, count: count)) { break }
            }
            return start
        }
    }

    private static func timeOfDay(_ value: Slice<UnsafeBufferPointer<UInt8>>) -> Int32? {
        guard let colon = value.firstIndex(of: 0x3a), colon + 2 < value.endIndex else { return nil }
        func number(_ at: Int) -> Int32 { Int32(value.base[at] & 15) * 10 + Int32(value.base[at + 1] & 15) }
        let hasSeconds = colon + 5 < value.endIndex && value[colon + 3] == 0x3a
        return number(colon - 2) * 3600 + number(colon + 1) * 60 + (hasSeconds ? number(colon + 4) : 0)
    }
}

extension UnsafeBufferPointer<UInt8> {
    /// Whether a line of the body may differ each time that the same message is composed.
    @inline(__always)
    fileprivate var isGenerated: Bool {
        switch self[0] | 0x20 {
        case UInt8(ascii: "c"): hasCaseInsensitivePrefix("content-type:") || hasCaseInsensitivePrefix("content-id:")
        case ...UInt8(ascii: "-"):
            isMIMEBoundary || hasCaseInsensitivePrefix(" boundary=") || hasCaseInsensitivePrefix("\tboundary=")
        default: false
        }
    }

    /// Whether the line looks like a MIME delimiter, unlike `--> https://example.com/7` or `-- host 7 is down`.
    @inline(__always)
    fileprivate var isMIMEBoundary: Bool { hasCaseInsensitivePrefix("--") && !contains(0x20) }

    /// Whether the line starts with this word, in any case.
    @inline(__always)
    fileprivate func hasCaseInsensitivePrefix(_ word: StaticString) -> Bool {
        let (letters, length) = (word.utf8Start, word.utf8CodeUnitCount)
        guard count >= length, self[0] | 0x20 == letters[0] | 0x20 else { return false }
        return (0..<length).allSatisfy { self[$0] | 0x20 == letters[$0] | 0x20 }
    }
}
