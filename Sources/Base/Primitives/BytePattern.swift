internal import Glibc

/// Finds a pattern in linear time, also in text that nearly matches everywhere (Knuth, Morris and Pratt, 1977).
package struct BytePattern: Sendable {
    private let bytes: [UInt8]
    /// The KMP failure function: for each prefix of the pattern, the length of its longest proper prefix that is also its suffix.
    private var failureTable: [Int] = [0]

    package init(_ text: String) {
        bytes = Array(text.utf8)
        for byte in bytes.dropFirst() {
            failureTable.append(extendMatch(failureTable[failureTable.count - 1], by: byte))
        }
    }

    /// The first occurrence at or after `start`; nil if there is none or the pattern is empty.
    package func firstRange(in text: [UInt8], from start: Int = 0) -> Range<Int>? {
        guard let first = bytes.first else { return nil }
        var (position, matched) = (start, 0)
        while position < text.count {
            if matched == 0 {
                guard let next = text.firstIndex(of: first, from: position) else { return nil }
                position = next
            }
            matched = extendMatch(matched, by: text[position])
            position += 1
            if matched == bytes.count { return position - matched..<position }
        }
        return nil
    }

    private func extendMatch(_ length: Int, by byte: UInt8) -> Int {
        var length = length
        while length > 0, bytes[length] != byte { length = failureTable[length - 1] }
        return bytes[length] == byte ? length + 1 : 0
    }
}

extension [UInt8] {
    /// Like `firstIndex(of:)`, but many times faster in long texts.
    package func firstIndex(of byte: UInt8, from start: Int) -> Int? {
        // The pointer does not outlive the closure.
        withUnsafeBytes { $0.firstIndex(of: byte, from: start) }
    }
}

extension UnsafeRawBufferPointer {
    package func firstIndex(of byte: UInt8, from start: Int) -> Int? {
        guard let base = baseAddress, indices.contains(start) else { return nil }
        // Safe: the searched range is within the buffer.
        return memchr(base + start, Int32(byte), count - start).map { UnsafeRawPointer($0) - base }
    }
}
