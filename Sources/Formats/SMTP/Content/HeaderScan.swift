internal import Primitives

/// Records facts about the header in a `ContentSummary` while the message arrives (RFC 5322 §2.2).
///
/// It does not use `HeaderReader` because it runs on every message, on lines that are still in the connection's buffer. It
/// copies a line only if the line spans two reads.
struct HeaderScan {
    /// How many bytes are buffered of a line that spans two reads. The limit exceeds the longest valid line.
    private static let maximumPartialLineLength = 1024

    /// Whether the scan is still in the header, which ends at an empty line or at a line that is not a field.
    private(set) var isInHeader = true
    private var hasSeenField = false
    /// The last field was an empty `Message-ID:`, whose value is on the next line.
    private var awaitsMessageID = false
    private var partialLine: [UInt8] = []
    /// The lower-case names of the fields whose values are collected.
    private let wantedFieldNames: [[UInt8]]
    /// A bit for the length of each of them, modulo 64. This rules out most fields.
    private let wantedLengths: UInt64
    /// The current field is being collected, so its continuation lines are too.
    private var isCollectingField = false
    /// Set while the current field is an address field.
    private var missingDomainScan: MissingDomainScan?
    /// Set while the last field is the first `From`.
    private var authorHasher: FromAddressHasher?
    private var hasFault = false

    init(wantedFieldNames: [[UInt8]]) {
        self.wantedFieldNames = wantedFieldNames
        wantedLengths = wantedFieldNames.reduce(0) { $0 | (1 &<< UInt64($1.count)) }
    }

    /// Whether the header has a defect that SMTP permits, but that receivers reject or misread.
    var isMalformed: Bool { hasFault || missingDomainScan?.mayLackDomain == true }

    mutating func bufferPartialLine(_ bytes: UnsafeRawBufferPointer) {
        partialLine.append(contentsOf: bytes.prefix(max(0, HeaderScan.maximumPartialLineLength - partialLine.count)))
    }

    /// Consumes a line with its CRLF, or the rest of a line whose start was passed to `bufferPartialLine`.
    mutating func endLine(_ bytes: UnsafeRawBufferPointer, _ summary: inout ContentSummary) {
        guard !partialLine.isEmpty else { return consume(bytes, &summary) }
        bufferPartialLine(bytes)
        let whole = partialLine
        partialLine = []
        whole.withUnsafeBytes { consume($0, &summary) }
    }

    private mutating func consume(_ bytes: UnsafeRawBufferPointer, _ summary: inout ContentSummary) {
        var start = 0
        var end = bytes.count
        if start < end, bytes[start] == 0x2e { (start, hasFault) = (1, true) }
        while end > start, bytes[end - 1] == 0x0d || bytes[end - 1] == 0x0a { end -= 1 }
        if start == end {
            isInHeader = false
        } else if isBlank(bytes[start]), hasSeenField {
            missingDomainScan?.consume(bytes[start..<end])
            if isCollectingField { extendField(bytes[start..<end], &summary) }
            if authorHasher != nil { recordAuthor(bytes[start..<end], &summary) }
            if awaitsMessageID { recordMessageID(bytes[start..<end], &summary) }
        } else if let colon = FieldName.end(in: bytes, from: start, to: end) {
            hasSeenField = true
            awaitsMessageID = false
            authorHasher = nil
            hasFault = isMalformed || colon.name < colon.colon
            missingDomainScan = MissingDomainScan(name: start..<colon.name, in: bytes)
            missingDomainScan?.consume(bytes[colon.colon + 1..<end])
            recordField(bytes, name: start..<colon.name, body: colon.colon + 1..<end, &summary)
        } else if !hasSeenField, !summary.hasMboxSeparator, isMboxSeparator(bytes, from: start) {
            (summary.hasMboxSeparator, hasFault) = (true, true)
        } else {
            (isInHeader, hasFault) = (false, true)
            summary.beginsWithHeader = hasSeenField
        }
    }

    private mutating func recordField(
        _ bytes: UnsafeRawBufferPointer, name: Range<Int>, body: Range<Int>, _ summary: inout ContentSummary
    ) {
        isCollectingField = false
        if wantedLengths & (1 &<< UInt64(name.count)) != 0 {
            collectFieldIfWanted(bytes, name: name, body: body, &summary)
        }
        if lowercased(bytes[name.lowerBound]) == UInt8(ascii: "x"), ControlField(name: bytes[name]) != nil {
            summary.hasControlField = true
        }
        switch name.count {
        case 3: if hasWord("BCC", in: bytes, at: name.lowerBound) { summary.hasBccOrReturnPath = true }
        case 4:
            if hasWord("DATE", in: bytes, at: name.lowerBound) { summary.hasDate = true }
            guard hasWord("FROM", in: bytes, at: name.lowerBound), !summary.hasFrom else { return }
            summary.hasFrom = true
            authorHasher = FromAddressHasher()
            recordAuthor(bytes[body], &summary)
        case 8:
            if hasWord("RECEIVED", in: bytes, at: name.lowerBound) { summary.hopCount += 1 }
        case 10:
            if hasWord("RESENT-BCC", in: bytes, at: name.lowerBound) { summary.hasBccOrReturnPath = true }
            guard hasWord("MESSAGE-ID", in: bytes, at: name.lowerBound), !summary.hasMessageID else { return }
            summary.hasMessageID = true
            awaitsMessageID = true
            recordMessageID(bytes[body], &summary)
        case 11: if hasWord("RETURN-PATH", in: bytes, at: name.lowerBound) { summary.hasBccOrReturnPath = true }
        case 12:
            if hasWord("X-BATON-HOPS", in: bytes, at: name.lowerBound) {
                summary.hopCount += Int(
                    UInt8(String(decoding: bytes[body].drop(while: isBlank), as: UTF8.self)) ?? 0)
            }
            guard hasWord("TLS-REQUIRED", in: bytes, at: name.lowerBound) else { return }
            let value = bytes[body].drop { isBlank($0) }
            summary.isTLSOptional =
                hasWord("NO", in: bytes, at: value.startIndex) && value.dropFirst(2).allSatisfy { isBlank($0) }
        default: break
        }
    }

    private mutating func collectFieldIfWanted(
        _ bytes: UnsafeRawBufferPointer, name: Range<Int>, body: Range<Int>, _ summary: inout ContentSummary
    ) {
        let found = wantedFieldNames.first { wanted in
            guard wanted.count == name.count else { return false }
            return zip(wanted, bytes[name]).allSatisfy { $0 == lowercased($1) }
        }
        isCollectingField = found != nil && summary.headerFields.count < ContentSummary.maximumHeaderFields
        guard isCollectingField, let found else { return }
        summary.headerFields.append(found + [0x3a])
        extendField(bytes[body], &summary)
    }

    /// Appends a line to the value of the last collected field, without the white space around the value (RFC 5322 §2.2.3).
    private func extendField(_ text: Slice<UnsafeRawBufferPointer>, _ summary: inout ContentSummary) {
        var text = text
        let last = summary.headerFields.count - 1
        if summary.headerFields[last].last == 0x3a { text = text.drop { isBlank($0) } }
        while let end = text.last, isBlank(end) { text.removeLast() }
        let room = ContentSummary.maximumHeaderFieldLength - summary.headerFields[last].count
        summary.headerFields[last].append(contentsOf: text.prefix(max(0, room)))
    }

    private mutating func recordAuthor(_ text: Slice<UnsafeRawBufferPointer>, _ summary: inout ContentSummary) {
        authorHasher?.consume(text)
        summary.authorHash = authorHasher?.hash ?? 0
    }

    private mutating func recordMessageID(_ text: Slice<UnsafeRawBufferPointer>, _ summary: inout ContentSummary) {
        var text = text
        while let first = text.first, isBlank(first) { text.removeFirst() }
        while let last = text.last, isBlank(last) { text.removeLast() }
        guard !text.isEmpty else { return }
        awaitsMessageID = false
        summary.messageID = Array(copying: text)
    }
}
