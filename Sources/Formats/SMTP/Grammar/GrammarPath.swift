internal import Primitives

/// Why a path is invalid. `text` explains the error to the user of the SMTP client.
package enum PathError: Error, Hashable, Sendable {
    case missingOpeningBracket, missingClosingBracket, trailingText, nullPath
    case badSourceRoute
    case badLocalPart, unterminatedQuote, localPartTooLong
    case missingDomain, badDomain, domainTooLong, badAddressLiteral
    case pathTooLong, notUTF8

    package var text: String {
        switch self {
        case .missingOpeningBracket: "write the address in angle brackets: <user@example.com>"
        case .missingClosingBracket: "the address needs its closing angle bracket: <user@example.com>"
        case .trailingText: "there is text after the address"
        case .nullPath: "a recipient can't be empty: <user@example.com>"
        case .badSourceRoute: "the source route is malformed; leave it out: <user@example.com>"
        case .badLocalPart: "the part before @ has a character or dot that needs quoting: <\"odd..user\"@example.com>"
        case .unterminatedQuote: "the quoted part before @ has no closing quote, or a character that cannot be quoted"
        case .localPartTooLong: "the part before @ is longer than 64 octets"
        case .missingDomain: "the address has no domain: <user@example.com>"
        case .badDomain: "the domain is malformed: use labels of letters, digits and hyphens, separated by dots"
        case .domainTooLong: "the domain is longer than 255 octets, or one of its labels is longer than 63"
        case .badAddressLiteral: "the address literal is malformed: [192.0.2.1] or [IPv6:2001:db8::1]"
        case .pathTooLong: "the address is longer than 254 octets"
        case .notUTF8: "the address is not valid UTF-8"
        }
    }
}

/// Reads `Reverse-path` and `Forward-path` in place (RFC 5321 §4.1.2, with RFC 6531 §3.3):
///
///     Path       = "<" [ A-d-l ":" ] Mailbox ">"        A-d-l = At-domain *( "," At-domain )
///     Mailbox    = Local-part "@" ( Domain / address-literal )
///     Local-part = Dot-string / Quoted-string           Domain = sub-domain *("." sub-domain)
///
/// Source routes are parsed and dropped (§4.1.1.3, appendix C). Domains may have underscores, which the grammar
/// forbids, because such hosts do send mail. Internationalised domains stay UTF-8.
///
/// For clients that may relay (`isLenient`), it also accepts common malformed addresses that are unambiguous: `a..b@`,
/// `a.@`, long local parts (SRS, VERP), a domain with a trailing dot, and an address without brackets, after a display
/// name, or without a domain.
struct PathScanner {
    struct Mailbox {
        /// Without brackets and source route.
        var range: Range<Int>
        /// The position of the `@`, or the address's end if it has no domain (allowed for `postmaster`, and with `isLenient`).
        var atSignIndex: Int
        var isInternationalized: Bool
    }

    enum Path {
        /// `<>`
        case null
        case mailbox(Mailbox)
    }

    let line: UnsafeRawBufferPointer
    var position: Int
    private let isLenient: Bool

    init(line: UnsafeRawBufferPointer, from position: Int = 0, isLenient: Bool = false) {
        self.line = line
        self.position = position
        self.isLenient = isLenient
    }

    /// Like `scanPath`. If `isLenient`, it also reads `<Ann Lee <ann@example.com>>` and `< ann@example.com >`, from
    /// clients that put brackets around whatever their user typed.
    @inline(__always)
    mutating func scanCommandPath() throws(PathError) -> Path {
        let start = position
        do { return try scanPath() } catch { return try scanWrappedPath(from: start, orThrow: error) }
    }

    private mutating func scanWrappedPath(from start: Int, orThrow error: PathError) throws(PathError) -> Path {
        position = start
        guard isLenient, skip(0x3c) else { throw error }
        while skip(0x20) {}
        // Reject a display name that contains `@`: it may be a second address, whose mail would be silently lost.
        let name = line[position...].prefix { $0 != 0x3c }
        if name.endIndex < line.count, name.reversed().prefix(while: { $0 != 0x22 }).contains(0x40) { throw error }
        guard let path = try? scanPath(), case .mailbox = path else { throw error }
        while skip(0x20) {}
        guard skip(0x3e) else { throw error }
        return path
    }

    /// Reads a path in angle brackets, and stops after the closing one.
    mutating func scanPath() throws(PathError) -> Path {
        let isBare = isLenient && peek != 0x3c && !skipDisplayName()
        if isBare {
            guard peek != nil else { throw .missingOpeningBracket }
        } else {
            guard skip(0x3c) else { throw .missingOpeningBracket }
            if skip(0x3e) { return .null }
        }
        if peek == 0x40 { try scanSourceRoute() }
        let start = position
        if peek == 0x22 { try scanQuotedString() } else { try scanDotString() }
        let at = position
        guard isLenient || at - start <= Address.Limit.localPart else { throw .localPartTooLong }
        if peek == 0x40 {
            position += 1
            try scanDomain()
        } else if !isLenient {
            try checkBarePostmaster(from: start)
        }
        // A trailing dot after the domain is not part of the mailbox.
        let range = start..<(line[position - 1] == 0x2e && position > at ? position - 1 : position)
        guard range.count + 2 <= Address.Limit.path else { throw .pathTooLong }
        if isBare {
            guard isAtEndOfAddress else { throw .badLocalPart }
        } else {
            guard skip(0x3e) else {
                throw peek == nil ? .missingClosingBracket : at == position ? .badLocalPart : .badDomain
            }
        }
        let isInternationalized = !UnsafeRawBufferPointer(rebasing: line[range]).isASCII
        if isInternationalized, !isUTF8WithoutC1Controls(line[range]) { throw .notUTF8 }
        return .mailbox(Mailbox(range: range, atSignIndex: at, isInternationalized: isInternationalized))
    }

    private var peek: UInt8? { position < line.count ? line[position] : nil }
    private var isAtEndOfAddress: Bool { peek.map { $0 == 0x3e || $0 == 0x20 } ?? true }

    /// Skips a display name, as in `Ann Smith <ann@example.com>`; false if there is none. After an `@`, a `<` starts the address
    /// only if a space precedes it. Otherwise it is part of an ESMTP parameter, such as `AUTH=<>`.
    private mutating func skipDisplayName() -> Bool {
        var isQuoted = false
        var hasAt = false
        var index = position
        while index < line.count {
            switch line[index] {
            case 0x5c where isQuoted: index += 1
            case 0x22: isQuoted.toggle()
            case 0x40 where !isQuoted: hasAt = true
            case 0x3c where !isQuoted && (!hasAt || line[index - 1] == 0x20):
                position = index
                return true
            default: break
            }
            index += 1
        }
        return false
    }

    private mutating func skip(_ byte: UInt8) -> Bool {
        guard peek == byte else { return false }
        position += 1
        return true
    }

    /// 'The reserved mailbox name "postmaster" may be used without domain qualification' (RFC 5321 §4.1.1.3).
    private func checkBarePostmaster(from start: Int) throws(PathError) {
        guard peek == 0x3e else { throw peek == nil ? .missingClosingBracket : .badLocalPart }
        guard position - start == 10, hasWord("POSTMASTER", in: line, at: start) else { throw .missingDomain }
    }

    private mutating func scanSourceRoute() throws(PathError) {
        while skip(0x40) {
            do { try scanDomain() } catch { throw .badSourceRoute }
            if skip(0x3a) { return }
            guard skip(0x2c) else { throw .badSourceRoute }
        }
        throw .badSourceRoute
    }

    private mutating func scanDotString() throws(PathError) {
        if isLenient {
            let start = position
            while position < line.count, isAtomText(line[position]) || line[position] == 0x2e { position += 1 }
            guard position > start else { throw .badLocalPart }
            return
        }
        while true {
            let start = position
            while position < line.count, isAtomText(line[position]) { position += 1 }
            guard position > start else { throw .badLocalPart }
            guard skip(0x2e) else { return }
        }
    }

    private mutating func scanQuotedString() throws(PathError) {
        position += 1
        while let byte = peek {
            position += 1
            switch byte {
            case 0x22: return
            case 0x5c:
                guard let quoted = peek, (0x20...0x7e).contains(quoted) else { throw .unterminatedQuote }
                position += 1
            case 0x20...0x7e, 0x80...: break
            default: throw .unterminatedQuote
            }
        }
        throw .unterminatedQuote
    }

    mutating func scanDomain() throws(PathError) {
        let start = position
        if peek == 0x5b { return try scanAddressLiteral() }
        repeat { try scanLabel() } while skip(0x2e) && !(isLenient && isAtEndOfAddress)
        guard position - start <= Address.Limit.domain else { throw .domainTooLong }
    }

    private mutating func scanLabel() throws(PathError) {
        let start = position
        var isASCII = true
        while let byte = peek {
            if byte >= 0x80 { isASCII = false }
            guard isLetter(byte) || isDigit(byte) || byte == 0x2d || byte == 0x5f || byte >= 0x80 else { break }
            position += 1
        }
        guard position > start, line[start] != 0x2d, line[position - 1] != 0x2d else { throw .badDomain }
        // A U-label may take more octets than the A-label that DNS counts (RFC 5890 §4.2).
        guard !isASCII || position - start <= 63 else { throw .domainTooLong }
    }

    private mutating func scanAddressLiteral() throws(PathError) {
        let start = position + 1
        guard let end = line[start...].firstIndex(of: 0x5d) else { throw .badAddressLiteral }
        let content = line[start..<end]
        if hasWord("IPV6:", in: line, at: start) {
            guard isIPv6Literal(line[(start + 5)..<max(end, start + 5)]) else { throw .badAddressLiteral }
        } else {
            guard isIPv4Literal(content) else { throw .badAddressLiteral }
        }
        position = end + 1
    }
}
