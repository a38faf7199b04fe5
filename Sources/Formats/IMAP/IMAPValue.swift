/// The data formats of RFC 3501 §4. Numbers and `NIL` are atoms.
package enum IMAPValue: Hashable, Sendable {
    case atom([UInt8])
    case string([UInt8])
    case list([IMAPValue])

    var bytes: [UInt8] {
        switch self {
        case .atom(let bytes), .string(let bytes): bytes
        case .list: []
        }
    }

    /// An atom in upper case.
    var keyword: String? {
        guard case .atom(let bytes) = self else { return nil }
        return String(decoding: bytes, as: UTF8.self).uppercased()
    }

    var number: UInt32? { keyword.flatMap { UInt32($0) } }
}

/// Parses the values of one complete response.
struct IMAPValueParser {
    private static let maximumDepth = 8

    private var rest: ArraySlice<UInt8>

    init(_ bytes: ArraySlice<UInt8>) { rest = bytes }

    /// Reads up to the end of the response, or of the list at this depth.
    mutating func values(depth: Int = 0) throws(IMAPError) -> [IMAPValue] {
        guard depth <= Self.maximumDepth else { throw Self.malformed("lists are nested too deeply") }
        var found: [IMAPValue] = []
        while let byte = rest.popFirst() {
            switch Unicode.Scalar(byte) {
            case " ": continue
            case ")" where depth > 0: return found
            case "(": found.append(.list(try values(depth: depth + 1)))
            case "\"": found.append(.string(try quoted()))
            case "{": found.append(.string(try literal()))
            default: found.append(.atom([byte] + take { $0 != 0x20 && $0 != 0x28 && $0 != 0x29 }))
            }
        }
        guard depth == 0 else { throw Self.malformed("a list does not end") }
        return found
    }

    private mutating func quoted() throws(IMAPError) -> [UInt8] {
        var bytes: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "\"") { return bytes }
            bytes.append(byte == UInt8(ascii: "\\") ? rest.popFirst() ?? byte : byte)
        }
        throw Self.malformed("a string does not end")
    }

    private mutating func literal() throws(IMAPError) -> [UInt8] {
        let digits = take { (0x30...0x39).contains($0) }
        guard let count = Int(String(decoding: digits, as: UTF8.self)), rest.starts(with: "}\r\n".utf8),
            count <= rest.count - 3
        else { throw Self.malformed("a literal has no valid length") }
        defer { rest = rest.dropFirst(3 + count) }
        return Array(rest.dropFirst(3).prefix(count))
    }

    private mutating func take(while isIncluded: (UInt8) -> Bool) -> ArraySlice<UInt8> {
        let taken = rest.prefix(while: isIncluded)
        rest = rest.dropFirst(taken.count)
        return taken
    }

    private static func malformed(_ reason: String) -> IMAPError { IMAPError("the response is not IMAP: \(reason)") }
}
