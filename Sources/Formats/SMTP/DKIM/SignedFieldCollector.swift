internal import Glibc

/// Collects the header fields that a DKIM signature covers, and finds where the body begins.
///
/// It does not use `HeaderReader` because it runs on every signed message, gets the header in pieces of any size, and keeps
/// only the signed fields, already canonicalized.
struct SignedFieldCollector: Sendable {
    struct Field: Sendable {
        /// The index of the field's name in `SignedFields.all`.
        var nameIndex: Int
        var field: RelaxedField
    }

    /// The limit in bytes for the collected fields. A message that exceeds it is not signed.
    static let maximumCollectedBytes = 256 << 10

    private(set) var fields: [Field] = []
    private(set) var isTooLong = false
    private var collectedByteCount = 0
    private var hasSeenField = false
    /// The current field is signed, so its continuation lines are collected too.
    private var isInSignedField = false
    /// The start of a line that continues in the next piece.
    private var partialLine: [UInt8] = []

    enum Progress: Equatable {
        case header
        /// The body starts at `from` in this piece. If `line` is not empty, it is the body's first line, which spanned
        /// two pieces.
        case body(from: Int, line: [UInt8])
    }

    /// Consumes dot-stuffed content. Like any receiver, it treats the first line that is not a field as the start of
    /// the body.
    mutating func consume(_ wire: UnsafeRawBufferPointer) -> Progress {
        guard let base = wire.baseAddress else { return .header }
        var start = 0
        while let found = memchr(base + start, 0x0a, wire.count - start) {
            let next = UnsafeRawPointer(found) - base + 1
            let piece = UnsafeRawBufferPointer(rebasing: wire[start..<next])
            if partialLine.isEmpty {
                switch consume(line: piece) {
                case .field: break
                case .end: return .body(from: next, line: [])
                case .text: return .body(from: start, line: [])
                }
            } else {
                bufferPartialLine(piece)
                let whole = partialLine
                partialLine = []
                switch whole.withUnsafeBytes({ consume(line: $0) }) {
                case .field: break
                case .end: return .body(from: next, line: [])
                case .text: return .body(from: next, line: whole)
                }
            }
            start = next
        }
        bufferPartialLine(UnsafeRawBufferPointer(rebasing: wire[start...]))
        return .header
    }

    private mutating func bufferPartialLine(_ piece: UnsafeRawBufferPointer) {
        guard partialLine.count + piece.count <= SignedFieldCollector.maximumCollectedBytes else {
            return isTooLong = true
        }
        partialLine.append(contentsOf: piece)
    }

    private enum LineKind { case field, end, text }

    private mutating func consume(line: UnsafeRawBufferPointer) -> LineKind {
        var start = 0
        var end = line.count
        if line[0] == 0x2e { start = 1 }
        while end > start, line[end - 1] == 0x0d || line[end - 1] == 0x0a { end -= 1 }
        if start == end { return .end }
        if isBlank(line[start]), hasSeenField {
            if isInSignedField { extend(with: line[start..<end]) }
            return .field
        }
        guard let found = FieldName.end(in: line, from: start, to: end) else {
            guard !hasSeenField, isMboxSeparator(line, from: start) else { return .text }
            hasSeenField = true
            return .field
        }
        hasSeenField = true
        let kind =
            collectedByteCount > SignedFieldCollector.maximumCollectedBytes
            ? nil : SignedFields.index(of: line[start..<found.name])
        isInSignedField = kind != nil
        if let kind {
            fields.append(Field(nameIndex: kind, field: RelaxedField(SignedFields.all[kind])))
            extend(with: line[found.colon + 1..<end])
        }
        return .field
    }

    private mutating func extend(with text: Slice<UnsafeRawBufferPointer>) {
        collectedByteCount += text.count + 32
        guard collectedByteCount <= SignedFieldCollector.maximumCollectedBytes else { return isTooLong = true }
        fields[fields.count - 1].field.append(text)
    }
}
