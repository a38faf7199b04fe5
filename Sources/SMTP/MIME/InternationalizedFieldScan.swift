internal import Primitives

/// Whether a header field is not ASCII, at any level of the MIME structure: then the message needs SMTPUTF8, and else it does
/// not, whatever its client said of it (RFC 6531 §3.2, §3.4).
///
/// It needs no boundaries: behind any line that begins with `--` fields are looked for whose names begin with `Content-`, which
/// are all that means something in a part (RFC 2045 §9). So the body of a message costs a look at the beginning of each line.
struct InternationalizedFieldScan: Sendable {
    /// Of a line that two reads share so much is kept: more than the longest line that is allowed.
    private static let maximumKept = 1024

    private enum Section { case header, part, text }

    private(set) var hasFound = false
    /// Such a field is not UTF-8 either.
    private(set) var hasFoundLegacyText = false
    private var section = Section.header
    /// The part is a message: a header of its own follows.
    private var holdsMessage = false
    /// The field that the next lines may belong to is one that counts.
    private var isField = false
    private var kept: [UInt8] = []

    /// Only a line that starts with a hyphen matters now.
    var isInText: Bool { section == .text }

    mutating func beginLine(_ bytes: UnsafeRawBufferPointer) {
        kept.append(contentsOf: bytes.prefix(max(0, Self.maximumKept - kept.count)))
    }

    /// Takes a line with its CRLF, or its end if `beginLine` had its beginning.
    mutating func endLine(_ bytes: UnsafeRawBufferPointer) {
        guard !kept.isEmpty else { return consume(bytes) }
        beginLine(bytes)
        kept.withUnsafeBytes { consume($0) }
        kept.removeAll(keepingCapacity: true)
    }

    private mutating func consume(_ line: UnsafeRawBufferPointer) {
        if line.count > 2, line[0] == 0x2d, line[1] == 0x2d {
            section = .part
            holdsMessage = false
            isField = false
        } else if section != .text {
            takeField(line)
        }
    }

    private mutating func takeField(_ line: UnsafeRawBufferPointer) {
        if line.count <= 2 {
            section = holdsMessage ? .header : .text
            holdsMessage = false
            isField = false
        } else if !isBlank(line[0]) {
            guard let found = FieldName.end(in: line, from: 0, to: line.count) else {
                // What separates messages in a mailbox file may stand before a header.
                if !HeaderScan.isMailboxLine(line, from: 0) { section = .text }
                return
            }
            isField = section == .header || hasWord("CONTENT-", in: line, at: 0)
            if found.name == 12, hasWord("CONTENT-TYPE", in: line, at: 0) {
                let value = line[(found.colon + 1)...].drop { isBlank($0) }
                holdsMessage = hasWord("MESSAGE/", in: line, at: value.startIndex)
            }
        }
        guard isField, !line.isASCII else { return }
        hasFound = true
        if !isCleanUTF8(line[...]) { hasFoundLegacyText = true }
    }
}
