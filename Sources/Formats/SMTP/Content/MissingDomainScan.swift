/// Finds address fields that may have an address without a domain. It runs on every message and therefore does not
/// allocate; a false positive only costs a repair that changes nothing.
struct MissingDomainScan {
    private var hasFoundMissingDomain = false
    /// The current mailbox must have a domain, because it is not empty or is the required first mailbox of `From`.
    private var needsDomain: Bool
    private var hasDomain = false
    /// The byte that ends the current quoted string or comment; 0 outside.
    private var closingDelimiter: UInt8 = 0
    private var isEscaped = false

    /// Nil if the field with this name holds no addresses.
    init?(name: Range<Int>, in line: UnsafeRawBufferPointer) {
        let start = name.lowerBound + (hasWord("RESENT-", in: line, at: name.lowerBound) ? 7 : 0)
        let isAddressField =
            switch name.upperBound - start {
            case 2: hasWord("TO", in: line, at: start) || hasWord("CC", in: line, at: start)
            case 3: hasWord("BCC", in: line, at: start)
            case 4: hasWord("FROM", in: line, at: start)
            case 6: hasWord("SENDER", in: line, at: start)
            case 8: hasWord("REPLY-TO", in: line, at: start)
            default: false
            }
        guard isAddressField else { return nil }
        needsDomain = name.count == "From".utf8.count
    }

    /// Whether the field may have an address without a domain. Read it only after the whole field was consumed.
    var mayLackDomain: Bool { hasFoundMissingDomain || (needsDomain && !hasDomain) }

    mutating func consume(_ text: Slice<UnsafeRawBufferPointer>) {
        for byte in UnsafeRawBufferPointer(rebasing: text) {
            if closingDelimiter != 0 {
                if byte == closingDelimiter, !isEscaped { closingDelimiter = 0 }
                isEscaped = byte == 0x5c && !isEscaped
                continue
            }
            switch Unicode.Scalar(byte) {
            case " ", "\t": break
            case "\"": closingDelimiter = byte
            case "(": closingDelimiter = 0x29
            case "@": hasDomain = true
            case "<", ":": (needsDomain, hasDomain) = (false, false)
            case ",", ";", ">": (hasFoundMissingDomain, needsDomain, hasDomain) = (mayLackDomain, false, false)
            default: needsDomain = true
            }
        }
    }
}
