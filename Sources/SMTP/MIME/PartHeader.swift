/// The header of a message, or of a part of one, on its way through a `TransferEncoder`.
///
/// Fields go on as they come, but for those that a change of the encoding replaces, and what is behind them.
struct PartHeader: Sendable {
    /// What waits for its end, in bytes. More of it goes on as it came.
    private static let maximumField = 64 << 10

    /// Of a header, so much is made ASCII: the work must not grow with what nobody writes.
    private static let maximumEncoded = 1 << 20

    private let isPart: Bool
    private let purpose: TransferEncoder.Purpose
    /// The lines of the present field.
    private var field: [UInt8] = []
    private var encodedCount = 0
    private var hasField = false
    private var hasVersion = false
    private var typeField: [UInt8] = []
    /// `Content-Transfer-Encoding`, and a `Content-Type` that is none.
    private var replaceable: [UInt8] = []
    private var behind: [UInt8] = []
    private var isChanged = false
    /// A field of this header or an earlier one is not ASCII after encoding.
    private(set) var hasInternationalizedField = false

    /// `text/plain` when it has none, or one that makes no sense (RFC 2045 §5.2).
    private(set) var type = ContentType(nil)
    /// In lower case. Another one than it came with is written in its place.
    var encoding = "7bit" {
        didSet { isChanged = true }
    }

    /// - Parameter isPart: It is no message's, which has a `MIME-Version` (RFC 2045 §4).
    init(isPart: Bool, _ purpose: TransferEncoder.Purpose) {
        self.isPart = isPart
        self.purpose = purpose
    }

    /// The next header of the same message.
    func next(isPart: Bool) -> PartHeader {
        var next = PartHeader(isPart: isPart, purpose)
        next.hasInternationalizedField = hasInternationalizedField
        return next
    }

    var isEightBit: Bool { encoding == "8bit" || encoding == "binary" }
    var isEncoded: Bool { encoding == "base64" || encoding == "quoted-printable" }

    /// Takes a whole line that is not empty; false when it belongs to no field.
    mutating func consume(_ line: [UInt8], _ output: inout [UInt8]) -> Bool {
        line.withUnsafeBytes { bytes in
            if isBlank(bytes[0]), hasField {
                append(bytes, to: &output)
            } else if FieldName.end(in: bytes, from: 0, to: bytes.count) != nil {
                endField(&output)
                field = line
            } else if !hasField, HeaderScan.isMailboxLine(bytes, from: 0) {
                output += line
            } else {
                return false
            }
            hasField = true
            return true
        }
    }

    /// Takes more of the present field.
    mutating func append(_ bytes: UnsafeRawBufferPointer, to output: inout [UInt8]) {
        field.append(contentsOf: bytes)
        guard field.count > Self.maximumField else { return }
        pass(field, &output)
        field = []
    }

    /// Its last line has come: what it says of the content.
    mutating func read(isInDigest: Bool, _ output: inout [UInt8]) {
        endField(&output)
        let fields = HeaderFields(typeField + replaceable, in: 0..<typeField.count + replaceable.count)
        let usual = isPart && isInDigest ? "message/rfc822" : nil
        type = ContentType(typeField.isEmpty ? usual : fields.value("content-type"))
        let name = fields.value("content-transfer-encoding")?.prefix { $0 != " " && $0 != ";" && $0 != "(" }
        encoding = name.map { $0.lowercased() } ?? "7bit"
        isChanged = false
    }

    /// Names the content that is going to be encoded, if nothing does so yet (RFC 1428 §3).
    mutating func describe(_ text: [UInt8]) {
        if !isPart, !hasVersion { behind.append(text: "MIME-Version: 1.0\r\n") }
        guard typeField.isEmpty else { return }
        let isUTF8 = text.withUnsafeBytes { isCleanUTF8($0[...]) }
        behind += Array("Content-Type: text/plain; charset=\(isUTF8 ? "utf-8" : "unknown-8bit")\r\n".utf8)
    }

    /// Writes what is left of it, without the empty line.
    mutating func end(_ output: inout [UInt8]) {
        endField(&output)
        if !isChanged { output += replaceable }
        output += behind
        if isChanged { output += Array("Content-Transfer-Encoding: \(encoding)\r\n".utf8) }
        replaceable = []
        behind = []
    }

    private mutating func endField(_ output: inout [UInt8]) {
        guard !field.isEmpty else { return }
        let name = field.withUnsafeBytes { bytes in
            let count = FieldName.end(in: bytes, from: 0, to: bytes.count)?.name ?? 0
            return String(decoding: bytes[..<count], as: UTF8.self).lowercased()
        }
        if purpose != .text, encodedCount < Self.maximumEncoded {
            encodedCount += field.count
            field = EncodedField(name, field, encoding: purpose == .sevenBit ? .textAndAddresses : .text).bytes
        }
        switch name {
        case "content-transfer-encoding" where replaceable.count < Self.maximumField: replaceable += field
        case "content-type" where isBoundaryMissing: replaceable += field
        default:
            if name == "content-type" { typeField = field }
            if name == "mime-version" { hasVersion = true }
            pass(field, &output)
        }
        field = []
    }

    /// A multipart without a boundary has no parts.
    private var isBoundaryMissing: Bool {
        let type = ContentType(HeaderFields(field, in: 0..<field.count).value("content-type"))
        return type.type.hasPrefix("multipart/") && type.parameter("boundary")?.isEmpty != false
            && replaceable.count < Self.maximumField
    }

    private mutating func pass(_ bytes: [UInt8], _ output: inout [UInt8]) {
        if bytes.contains(where: { $0 >= 0x80 }) { hasInternationalizedField = true }
        guard !replaceable.isEmpty else { return output += bytes }
        behind += bytes
        guard behind.count > Self.maximumField else { return }
        output += behind
        behind = []
    }
}
