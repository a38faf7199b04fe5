/// Hashes the first address of a `From` field as its lines arrive, without copying it (RFC 5322 §3.4).
///
/// The scheduler uses the hash to share delivery capacity fairly between authors. Display names, comments, case and `+extensions`
/// are ignored, because bulk senders vary them per recipient. `MailboxList` would copy the field of every message.
struct FromAddressHasher {
    private static let fnvOffsetBasis: UInt32 = 2_166_136_261

    /// The FNV-1a hash of the address. Journals store it, so the hash function must not change.
    private(set) var hash = FromAddressHasher.fnvOffsetBasis
    private var isComplete = false
    private var isQuoted = false
    private var isEscaped = false
    private var isInSubaddress = false
    private var commentDepth = 0

    /// Takes one line of the field's body.
    mutating func consume(_ line: Slice<UnsafeRawBufferPointer>) {
        for byte in line where !isComplete {
            switch byte {
            case _ where isEscaped: isEscaped = false
            case UInt8(ascii: "\\"): isEscaped = true
            case UInt8(ascii: "\"") where commentDepth == 0: isQuoted.toggle()
            case _ where isQuoted: add(byte)
            case UInt8(ascii: "("): commentDepth += 1
            case UInt8(ascii: ")") where commentDepth > 0: commentDepth -= 1
            case _ where commentDepth > 0 || isBlank(byte): break
            case UInt8(ascii: "<"): (hash, isInSubaddress) = (FromAddressHasher.fnvOffsetBasis, false)
            case UInt8(ascii: ">"): isComplete = true
            case UInt8(ascii: "+"): isInSubaddress = true
            case UInt8(ascii: "@"):
                isInSubaddress = false
                add(byte)
            default: if !isInSubaddress { add(byte) }
            }
        }
    }

    private mutating func add(_ byte: UInt8) { hash = (hash ^ UInt32(lowercased(byte))) &* 16_777_619 }
}

extension Address {
    /// The `ContentSummary.authorHash` of a message with this `From` address.
    package var authorHash: UInt32 {
        var scan = FromAddressHasher()
        // The scan keeps no pointer to the bytes.
        bytes.withUnsafeBytes { scan.consume($0[...]) }
        return scan.hash
    }
}
