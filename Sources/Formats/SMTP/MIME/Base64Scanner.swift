internal import CByteScan

/// Finds the digits in the pieces of a long base64 text (RFC 4648 §4 and §5), without decoding them. It accepts both alphabets and
/// missing padding. As MIME requires, it skips other bytes and all that follows the padding (RFC 2045 §6.8).
package struct Base64Scanner: Sendable {
    /// Digits of the standard alphabet, without padding. Only the last piece of a text can end in an incomplete group of four.
    package struct Digits {
        fileprivate let text: [UInt8]

        package var byteCount: Int { text.count * 3 / 4 }

        package var decoded: [UInt8] {
            // The function writes exactly `byteCount` bytes.
            [UInt8](unsafeUninitializedCapacity: byteCount) { bytes, count in
                baton_decode_base64_digits(text, text.count, bytes.baseAddress)
                count = byteCount
            }
        }

        /// The text that encoding `decoded` would give: a last group is padded, and its unused bits are zero.
        package var canonical: [UInt8] { text.count.isMultiple(of: 4) ? text : Base64.encode(decoded) }
    }

    /// Whether anything but white space and padding was skipped, or the text ends in a group of one digit.
    package private(set) var isMalformed = false
    /// The digits of an incomplete group of four.
    private var partialGroup: [UInt8] = []
    private var hasSeenPadding = false

    package init() {}

    package mutating func digits(in piece: ArraySlice<UInt8>, isLast: Bool = false) -> Digits {
        var digits = allDigits(in: piece)
        partialGroup = isLast ? [] : Array(digits.suffix(digits.count % 4))
        digits.removeLast(partialGroup.count)
        if digits.count % 4 == 1 { isMalformed = true }
        return Digits(text: digits)
    }

    /// `partialGroup`, followed by the digits of the piece.
    private mutating func allDigits(in piece: ArraySlice<UInt8>) -> [UInt8] {
        // No more digits are written than bytes are read, so the buffer has room for the rest of the piece.
        [UInt8](unsafeUninitializedCapacity: partialGroup.count + piece.count) { digits, count in
            count = digits.initialize(fromContentsOf: partialGroup)
            piece.withUnsafeBufferPointer { text in
                guard let source = text.baseAddress, let target = digits.baseAddress else { return }
                var position = 0
                while position < text.count {
                    let length = baton_copy_base64_digits(source + position, text.count - position, target + count)
                    if !hasSeenPadding { count += length } else if length > 0 { isMalformed = true }
                    position += length
                    guard position < text.count else { break }
                    switch text[position] {
                    case 0x0a, 0x0d, 0x20, 0x09: break
                    case 0x3d: hasSeenPadding = true
                    default: isMalformed = true
                    }
                    position += 1
                }
            }
        }
    }
}
