/// How a client transmitted a message, which determines the bytes that belong to the transport and not to the message.
package enum ContentFraming: Hashable, Sendable {
    /// After DATA, with the SIZE parameter if MAIL had one.
    case data(declaredSize: UInt64?)
    /// By BDAT or HTTP: only `ContentCollector` has stuffed dots.
    case chunks

    /// Recovers the client's message from what `ContentCollector` kept. Works in place, as the message may be large.
    ///
    /// Clients disagree on a dot after a bare LF: Python's smtplib doubles it, and curl does not. Doubled dots there are
    /// taken as stuffed unless a single dot, or the declared size, shows that the client does not stuff them.
    package func unstuff(_ content: inout [UInt8]) {
        guard case .data(let declaredSize) = self else { return removeDots(&content, afterBareLF: false) }
        // Both clients add a CRLF before the final dot if the message ends in a bare LF.
        if content.suffix(3) == [0x0a, 0x0d, 0x0a], content.dropLast(3).last != 0x0d { content.removeLast(2) }
        var (dotsAfterCRLF, hasSingleDot) = (0, false)
        for line in RawLine.all(content, in: content.indices) where content[line.text].first == 0x2e {
            let start = line.text.lowerBound
            if start == 0 || content[..<start].suffix(2) == [0x0d, 0x0a] {
                dotsAfterCRLF += 1
            } else if !content[line.text].starts(with: [0x2e, 0x2e]) {
                hasSingleDot = true
            }
        }
        removeDots(&content, afterBareLF: !hasSingleDot && declaredSize != UInt64(content.count - dotsAfterCRLF))
    }

    private func removeDots(_ content: inout [UInt8], afterBareLF: Bool) {
        var (beforeLast, last): (UInt8, UInt8) = (0x0d, 0x0a)
        var kept = 0
        for index in content.indices {
            let byte = content[index]
            if byte != 0x2e || last != 0x0a || (beforeLast != 0x0d && !afterBareLF) {
                content[kept] = byte
                kept += 1
            }
            (beforeLast, last) = (last, byte)
        }
        content.removeLast(content.count - kept)
    }
}
