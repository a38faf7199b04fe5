/// How a client transmitted a message, which determines the bytes that belong to the transport and not to the message.
package enum ContentFraming: Hashable, Sendable {
    /// After DATA, with the SIZE parameter if MAIL had one.
    case data(declaredSize: UInt64?)
    /// By BDAT or HTTP. The client did no dot-stuffing; only `ContentCollector` did.
    case chunks

    /// Recovers the client's message from what `ContentCollector` kept.
    ///
    /// Clients disagree on a dot after a bare LF: Python's smtplib doubles it, and curl does not. Such a doubled dot counts as
    /// dot-stuffing, unless a single dot or the declared size shows that this client does not double them.
    package func unstuffed(_ wire: RawMessage) -> RawMessage {
        var end = wire.count
        var afterBareLF = false
        if case .data(let declaredSize) = self {
            // Both smtplib and curl add a CRLF before the final dot if the message ends in a bare LF. Remove it.
            if wire[end - 3..<end] == [0x0a, 0x0d, 0x0a], wire[end - 4] != 0x0d { end -= 2 }
            var (size, hasSingleDot) = (end, false)
            for line in RawLine.all(wire, in: 0..<end) where wire[line.textRange.lowerBound] == 0x2e {
                let start = line.textRange.lowerBound
                if start == 0 || wire[start - 2] == 0x0d {
                    size -= 1
                } else if wire[start + 1] != 0x2e {
                    hasSingleDot = true
                }
            }
            afterBareLF = !hasSingleDot && declaredSize != UInt64(size)
        }
        return wire.mapPieces(upTo: end) { [afterBareLF] range in
            let before = Array(([0x0d, 0x0a] + wire[range.lowerBound - 2..<range.lowerBound]).suffix(2))
            var (beforeLast, last) = (before[0], before[1])
            return wire[range].filter { byte in
                defer { (beforeLast, last) = (last, byte) }
                return byte != 0x2e || last != 0x0a || (beforeLast != 0x0d && !afterBareLF)
            }
        }
    }
}
