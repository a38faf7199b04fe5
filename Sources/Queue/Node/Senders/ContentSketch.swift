internal import Glibc
internal import Primitives
internal import SMTP

/// Checksums of a message's subject and body. They omit what differs when an application composes the same message again:
/// the other header fields, MIME boundaries and content ids.
package struct ContentSketch: Sendable {
    private var subject = CRC32C()
    private var body = CRC32C()
    /// The time of day in the `Date` field, in seconds.
    private(set) var date: Int32?
    private var unreadHeader = 0
    private var partialLine: [UInt8] = []

    /// Reads the header, which must be complete in the message's first piece. The caller must then pass that piece to `add`.
    package init(header piece: [UInt8]) {
        var (isSubject, length) = (false, 0)
        _ = ContentSketch.lines(of: piece[...]) { line in
            length += line.count
            if line[0] != 0x20, line[0] != 0x09 { isSubject = line.hasWord("subject:") }
            if isSubject { subject.update(line) }
            if line.hasWord("date:") { date = ContentSketch.timeOfDay(line.dropFirst(5)) }
            return line.count > 2
        }
        unreadHeader = length
    }

    /// Hashes of the subject, and of subject and body. The multiplication spreads them over all bits.
    var subjectKey: UInt64 { (UInt64(subject.value) + 1) &* 0x9e37_79b9_7f4a_7c15 }
    package var key: UInt64 { (subjectKey ^ UInt64(body.value)) &* 0x9e37_79b9_7f4a_7c15 }

    package mutating func add(_ piece: [UInt8]) {
        let text = partialLine.isEmpty ? piece.dropFirst(unreadHeader) : (partialLine + piece)[...]
        let end = ContentSketch.lines(of: text) { line in
            let isGenerated =
                line.hasWord("--") || line.hasWord("content-type:") || line.hasWord("content-id:")
                || line.hasWord(" boundary=") || line.hasWord("\tboundary=")
            if !isGenerated { body.update(line) }
            return true
        }
        (unreadHeader, partialLine) = (0, Array(text.dropFirst(end).prefix(1000)))
    }

    /// Hashes a complete message with tracking links. The links differ per copy, so it hashes only the size and the other text.
    package mutating func add(tracked message: [UInt8]) {
        body = CRC32C(UInt32(truncatingIfNeeded: (message.count - unreadHeader) / 64))
        for part in MessageText.all(in: message) {
            let words = (part.text ?? []).split { $0 <= 0x20 || $0 == 0x22 || $0 == 0x27 || $0 == 0x3c }
            for word in words where !word.starts(with: "http".utf8) { body.update(word) }
        }
    }

    /// Visits complete lines while `visit` returns true, and returns their total length.
    private static func lines(of text: ArraySlice<UInt8>, _ visit: (UnsafeBufferPointer<UInt8>) -> Bool) -> Int {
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
    /// Whether the line starts with this word, in any case.
    @inline(__always)
    fileprivate func hasWord(_ word: StaticString) -> Bool {
        let (letters, length) = (word.utf8Start, word.utf8CodeUnitCount)
        guard count >= length, self[0] | 0x20 == letters[0] | 0x20 else { return false }
        return (0..<length).allSatisfy { self[$0] | 0x20 == letters[$0] | 0x20 }
    }
}
