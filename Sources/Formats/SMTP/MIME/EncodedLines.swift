internal import Primitives

/// Encodes base64 (RFC 2045 §6.8) in lines of 76 characters. A trailing CRLF in the input is withheld, because it
/// belongs to the MIME delimiter if one follows.
struct Base64LineEncoder: Hashable, Sendable {
    static let lineLength = 76
    private static let alphabet: StaticString = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

    private var bits: UInt32 = 0
    private var pendingByteCount = 0
    private var column = 0
    private var hasPendingCR = false
    private var hasPendingLF = false

    mutating func append(_ bytes: UnsafeRawBufferPointer, to output: inout [UInt8]) {
        var bytes = bytes[...]
        if hasPendingCR, !hasPendingLF, bytes.first == 0x0a {
            hasPendingLF = true
            bytes.removeFirst()
        }
        guard let last = bytes.last else { return }
        encodePendingLineEnd(&output)
        if last == 0x0a, bytes.dropLast().last == 0x0d {
            hasPendingCR = true
            hasPendingLF = true
            bytes.removeLast(2)
        } else if last == 0x0d {
            hasPendingCR = true
            bytes.removeLast()
        }
        for byte in bytes { encode(byte, &output) }
    }

    /// Encodes the withheld line ending, which has turned out to be content.
    mutating func encodePendingLineEnd(_ output: inout [UInt8]) {
        if hasPendingCR { encode(0x0d, &output) }
        if hasPendingLF { encode(0x0a, &output) }
        hasPendingCR = false
        hasPendingLF = false
    }

    mutating func finish(_ output: inout [UInt8]) {
        let padding = (3 - pendingByteCount) % 3
        for _ in 0..<padding { encode(0, &output) }
        if padding > 0 {
            // If the last group filled a line, a CRLF already follows it.
            let end = column == 0 ? output.count - 2 : output.count
            for index in (end - padding)..<end { output[index] = 0x3d }
        }
        if column > 0 { output += [0x0d, 0x0a] }
        self = Base64LineEncoder()
    }

    private mutating func encode(_ byte: UInt8, _ output: inout [UInt8]) {
        bits = bits << 8 | UInt32(byte)
        pendingByteCount += 1
        guard pendingByteCount == 3 else { return }
        for shift in [18, 12, 6, 0] as [UInt32] {
            output.append(Self.alphabet.utf8Start[Int(bits >> shift & 0x3f)])
        }
        (bits, pendingByteCount) = (0, 0)
        column += 4
        if column == Self.lineLength {
            output += [0x0d, 0x0a]
            column = 0
        }
    }
}

/// Encodes text as quoted-printable (RFC 2045 §6.7), keeping its line endings. The output is not dot-stuffed.
package struct QuotedPrintableEncoder: Hashable, Sendable {
    private static let maximumLineLength = 76
    /// SMTP's limit, without the line ending.
    private static let maximumSMTPLineLength = ContentCollector.maximumLineLength - 2

    /// The input is already quoted-printable, so only bytes that are illegal in that encoding are escaped.
    private let isInputAlreadyEncoded: Bool
    private let mayHaveLongLines: Bool
    private var column = 0
    /// A withheld space or tab, which must be escaped if the line ends after it.
    private var pendingWhitespace: UInt8?
    private var hasPendingCR = false
    /// How many hexadecimal digits of an input escape (`=XX`) are still to come.
    private var remainingEscapeDigits = 0
    /// A byte of the current line has been escaped.
    private var lineHasNewEscape = false

    /// - Parameter mayHaveLongLines: Input that is already encoded may have lines that exceed SMTP's limit.
    package init(isInputAlreadyEncoded: Bool = false, mayHaveLongLines: Bool = false) {
        self.isInputAlreadyEncoded = isInputAlreadyEncoded
        self.mayHaveLongLines = mayHaveLongLines
    }

    package mutating func append(_ bytes: UnsafeRawBufferPointer, to output: inout [UInt8]) {
        var index = 0
        while index < bytes.count {
            let end = literalEnd(in: bytes, from: index)
            if end > index {
                flushPendingWhitespace(&output)
                output.append(contentsOf: UnsafeRawBufferPointer(rebasing: bytes[index..<end]))
                column += end - index
                index = end
            } else {
                consume(bytes[index], &output)
                index += 1
            }
        }
    }

    /// The end of the run from `start` that needs no escapes and fits on the current line.
    private func literalEnd(in bytes: UnsafeRawBufferPointer, from start: Int) -> Int {
        guard !isInputAlreadyEncoded, !hasPendingCR, column > 0 else { return start }
        let limit = min(bytes.count, start + Self.maximumLineLength - 1 - column - (pendingWhitespace == nil ? 0 : 1))
        var end = start
        while end < limit, bytes[end] >= 0x20, bytes[end] < 0x7f, bytes[end] != 0x3d { end += 1 }
        while end > start, bytes[end - 1] == 0x20 { end -= 1 }
        return end
    }

    package mutating func finish(_ output: inout [UInt8]) {
        if let pendingWhitespace { escape(pendingWhitespace, &output) }
        if hasPendingCR { escape(0x0d, &output) }
        self = QuotedPrintableEncoder(isInputAlreadyEncoded: isInputAlreadyEncoded, mayHaveLongLines: mayHaveLongLines)
    }

    private mutating func consume(_ byte: UInt8, _ output: inout [UInt8]) {
        if hasPendingCR {
            hasPendingCR = false
            if byte == 0x0a { return endLine(&output) }
            flushPendingWhitespace(&output)
            escape(0x0d, &output)
        }
        if byte == 0x0d {
            hasPendingCR = true
            return
        }
        flushPendingWhitespace(&output)
        if isBlank(byte) {
            pendingWhitespace = byte
        } else if byte > 0x20, byte < 0x7f, isInputAlreadyEncoded || (byte != 0x3d && (byte != 0x2e || column > 0)) {
            put(byte, &output)
        } else {
            escape(byte, &output)
        }
    }

    private mutating func endLine(_ output: inout [UInt8]) {
        if let pendingWhitespace {
            if isInputAlreadyEncoded { output.append(pendingWhitespace) } else { escape(pendingWhitespace, &output) }
        }
        pendingWhitespace = nil
        output.append(text: "\r\n")
        (column, remainingEscapeDigits, lineHasNewEscape) = (0, 0, false)
    }

    private mutating func flushPendingWhitespace(_ output: inout [UInt8]) {
        guard let found = pendingWhitespace.take() else { return }
        put(found, &output)
    }

    private mutating func put(_ byte: UInt8, _ output: inout [UInt8]) {
        let isWithinLine = column > 0
        if remainingEscapeDigits > 0, byte != 0x3d {
            remainingEscapeDigits -= 1
        } else {
            breakLineIfNeeded(for: isInputAlreadyEncoded && byte == 0x3d ? 3 : 1, &output)
        }
        // After a soft line break, a hyphen could start a multipart delimiter.
        if isWithinLine, column == 0, byte == 0x2d { return escape(byte, &output) }
        if isInputAlreadyEncoded, byte == 0x3d { remainingEscapeDigits = 2 }
        output.append(byte)
        column += 1
    }

    private mutating func escape(_ byte: UInt8, _ output: inout [UInt8]) {
        (remainingEscapeDigits, lineHasNewEscape) = (0, true)
        breakLineIfNeeded(for: 3, &output)
        output.append(0x3d)
        output.append(hexadecimalDigit(byte >> 4))
        output.append(hexadecimalDigit(byte & 15))
        column += 3
    }

    /// Inserts a soft line break if `count` more characters and the break's own `=` would not fit.
    private mutating func breakLineIfNeeded(for count: Int, _ output: inout [UInt8]) {
        let limit =
            !isInputAlreadyEncoded || lineHasNewEscape
            ? Self.maximumLineLength : mayHaveLongLines ? Self.maximumSMTPLineLength : .max
        guard column + count >= limit else { return }
        output.append(text: "=\r\n")
        column = 0
    }
}
