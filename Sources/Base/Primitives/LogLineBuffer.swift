/// Formats log events into a reusable buffer, one line each, as `key=value` pairs or JSON objects (`logs.md`, 'Log
/// lines').
///
/// Control characters are escaped, so that text from a peer can neither forge a line nor move a terminal's cursor.
package struct LogLineBuffer: ~Copyable {
    package enum Format: String, Hashable, Sendable { case text, json }

    package let format: Format
    private var buffer = UnsafeMutablePointer<UInt8>.allocate(capacity: LogLineBuffer.initialCapacity)
    private var capacity = LogLineBuffer.initialCapacity
    private var count = 0
    /// The formatted timestamp of `cachedTimestampSecond`, without its milliseconds. It is cached because many lines share it.
    private let cachedTimestamp = UnsafeMutablePointer<UInt8>.allocate(capacity: LogLineBuffer.timestampLength)
    private var cachedTimestampSecond = Int64.min

    private static let initialCapacity = 64 << 10
    /// The length of a timestamp such as `2026-11-24T12:04:31.`.
    private static let timestampLength = 20
    /// The extra bytes that `ensureCapacity` reserves for a field's separators and quotes, or for a number or an ID.
    private static let fieldOverheadBytes = 64

    package init(_ format: Format) { self.format = format }

    deinit {
        buffer.deallocate()
        cachedTimestamp.deallocate()
    }

    /// Begins a line for an event such as `accepted`, stamped in UTC.
    package mutating func begin(_ event: StaticString, at wall: WallTime) {
        ensureCapacity(event.utf8CodeUnitCount)
        if format == .json { append(#"{"time":""#) }
        appendTime(wall)
        append(format == .json ? #"","event":""# : " ")
        append(event)
        if format == .json { append(0x22) }
    }

    /// Writes text at the start of the next line, before its timestamp. Call it before `begin`.
    package mutating func appendLinePrefix(_ text: StaticString) {
        ensureCapacity(text.utf8CodeUnitCount)
        append(text)
    }

    package mutating func end() {
        ensureCapacity(0)
        if format == .json { append(0x7d) }
        append(0x0a)
    }

    /// Calls `body` with the buffered lines. The pointer is valid only during the call.
    package borrowing func withBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        body(UnsafeRawBufferPointer(start: buffer, count: count))
    }

    package mutating func clear() { count = 0 }

    /// The length of the buffered lines, in bytes.
    package var size: Int { count }

    // MARK: Fields

    // These overloads are not generic: called unspecialized from another module, they would dominate the cost of a log line.
    package mutating func add(_ key: StaticString, _ value: [UInt8]) { value.withUnsafeBytes { add(key, bytes: $0) } }

    package mutating func add(_ key: StaticString, _ value: String) {
        var value = value
        value.withUTF8 { add(key, bytes: UnsafeRawBufferPointer($0)) }
    }

    package mutating func add(_ key: StaticString, _ value: Int) {
        beginField(key, 0)
        append(number: value)
    }

    package mutating func add(_ key: StaticString, _ value: ULID) {
        beginField(key, 0)
        if format == .json { append(0x22) }
        value.write(to: buffer + count)
        count += ULID.textSize
        if format == .json { append(0x22) }
    }

    /// Adds a number with three decimals, such as `2.413`. In JSON it is a string.
    package mutating func add(_ key: StaticString, thousandths: Int64) {
        beginField(key, 0)
        if format == .json { append(0x22) }
        append(thousandths: thousandths)
        if format == .json { append(0x22) }
    }

    /// Adds two numbers with three decimals, as `0.012/0/0.345`. The middle 0 is constant, and only keeps the log format stable.
    package mutating func add(_ key: StaticString, thousandths first: Int64, _ second: Int64) {
        beginField(key, 0)
        if format == .json { append(0x22) }
        append(thousandths: first)
        append("/0/")
        append(thousandths: second)
        if format == .json { append(0x22) }
    }

    @inline(__always)
    private mutating func beginField(_ key: StaticString, _ size: Int) {
        let length = key.utf8CodeUnitCount
        ensureCapacity(size + length)
        guard format == .text else { return beginJSONMember(key) }
        let start = buffer + count
        count &+= length &+ 2
        (start[0], start[length &+ 1]) = (0x20, 0x3d)
        (start + 1).update(from: key.utf8Start, count: length)
    }

    private mutating func beginJSONMember(_ key: StaticString) {
        append(#",""#)
        append(key)
        append(#"":"#)
    }

    private mutating func add(_ key: StaticString, bytes value: UnsafeRawBufferPointer) {
        beginField(key, value.count)
        var isQuoted = format == .json || value.isEmpty
        // Fast path: one pass shows whether the value is a single word of printable ASCII, as most are.
        let isUnusual = value.hasByte {
            $0 | ($0 &+ UInt64(repeating: 1)) | $0.maskOfBytes(below: 0x23) | $0.maskOfBytes(equalTo: 0x3d)
                | $0.maskOfBytes(equalTo: 0x5c)
        }
        if isUnusual {
            guard value.isASCII, !value.hasControlCharacter,
                !value.hasByte({ $0.maskOfBytes(equalTo: 0x22) | $0.maskOfBytes(equalTo: 0x5c) })
            else { return appendEscaped(value) }
            isQuoted = isQuoted || value.hasByte { $0.maskOfBytes(equalTo: 0x20) | $0.maskOfBytes(equalTo: 0x3d) }
        }
        if isQuoted { append(0x22) }
        UnsafeMutableRawBufferPointer(start: buffer + count, count: value.count).copyMemory(from: value)
        count += value.count
        if isQuoted { append(0x22) }
    }

    private mutating func appendEscaped(_ value: UnsafeRawBufferPointer) {
        append(0x22)
        // Replace invalid UTF-8 first, because JSON parsers would reject the whole line.
        let text = String(decoding: value, as: UTF8.self)
        // In the worst case each byte becomes a six-character escape.
        ensureCapacity(6 * text.utf8.count)
        for scalar in text.unicodeScalars {
            switch scalar.value {
            case 0x22: append(#"\""#)
            case 0x5c: append(#"\\"#)
            case 0x0a: append(#"\n"#)
            case 0x0d: append(#"\r"#)
            case 0x09: append(#"\t"#)
            case let value where scalar.isTerminalControl:
                append(#"\u"#)
                for shift in [12, 8, 4, 0] as [UInt32] {
                    let digit = UInt8(truncatingIfNeeded: value >> shift & 15)
                    append(digit < 10 ? 0x30 + digit : 0x57 + digit)
                }
            default: for byte in UTF8.encode(scalar) ?? UTF8.encodedReplacementCharacter { append(byte) }
            }
        }
        append(0x22)
    }

    // MARK: Unchecked appends, for which `ensureCapacity` has reserved space

    @inline(__always)
    private mutating func ensureCapacity(_ size: Int) {
        if capacity - count < size + LogLineBuffer.fieldOverheadBytes { grow(by: size) }
    }

    private mutating func grow(by size: Int) {
        capacity = max(2 * capacity, count + size + LogLineBuffer.fieldOverheadBytes)
        let larger = UnsafeMutablePointer<UInt8>.allocate(capacity: capacity)
        larger.update(from: buffer, count: count)
        buffer.deallocate()
        buffer = larger
    }

    @inline(__always)
    private mutating func append(_ byte: UInt8) {
        buffer[count] = byte
        count += 1
    }

    @inline(__always)
    private mutating func append(_ text: StaticString) {
        (buffer + count).update(from: text.utf8Start, count: text.utf8CodeUnitCount)
        count += text.utf8CodeUnitCount
    }

    private mutating func append(number: Int) {
        if (0..<10).contains(number) { return append(0x30 + UInt8(number)) }
        if number < 0 { append(0x2d) }
        var rest = number.magnitude
        var size = 1
        while rest >= 10 {
            rest /= 10
            size += 1
        }
        append(digits: number.magnitude, size)
    }

    private mutating func append(thousandths: Int64) {
        // A negative duration means that the clock was stepped, so log zero.
        let value = Int(max(0, thousandths))
        append(number: value / 1000)
        append(0x2e)
        append(digits: value % 1000, 3)
    }

    @inline(__always)
    private mutating func append(digits number: some BinaryInteger, _ size: Int) {
        var rest = UInt(number)
        let start = buffer + count
        for position in (0..<size).reversed() {
            start[position] = 0x30 + UInt8(truncatingIfNeeded: rest % 10)
            rest /= 10
        }
        count += size
    }

    private mutating func appendTime(_ wall: WallTime) {
        let (second, millisecond) = wall.milliseconds.quotientAndRemainder(dividingBy: 1000)
        guard second == cachedTimestampSecond, millisecond >= 0 else {
            var text = wall.rfc3339
            text.withUTF8 { text in
                guard let start = text.baseAddress else { return }
                cachedTimestamp.update(from: start, count: LogLineBuffer.timestampLength)
                (buffer + count).update(from: start, count: text.count)
                count += text.count
            }
            cachedTimestampSecond = millisecond < 0 ? .min : second
            return
        }
        (buffer + count).update(from: cachedTimestamp, count: LogLineBuffer.timestampLength)
        count += LogLineBuffer.timestampLength
        append(digits: millisecond, 3)
        append(0x5a)
    }
}
