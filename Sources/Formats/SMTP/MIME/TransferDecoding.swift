internal import Primitives

/// Decodes base64 and quoted-printable bodies (RFC 2045 §6). Some reports use these too, although their RFCs require 7bit.
enum TransferDecoding {
    static func decoded(_ text: ArraySlice<UInt8>, _ encoding: String) -> [UInt8] {
        switch encoding {
        case "base64": base64(text)
        case "quoted-printable": quotedPrintable(text)
        default: Array(text)
        }
    }

    /// Like `decoded`, for a body in pieces.
    static func decode(_ pieces: some Sequence<ArraySlice<UInt8>>, _ encoding: String, to output: ([UInt8]) -> Void) {
        var rest: [UInt8] = []
        for piece in pieces {
            rest += encoding == "base64" ? piece.filter { $0 == 0x3d || sextet($0) != nil }[...] : piece
            // A group of base64, or an escape of quoted-printable, may continue in the next piece.
            let end =
                encoding == "base64" ? rest.count / 4 * 4 : rest.suffix(2).firstIndex(of: 0x3d) ?? rest.count
            output(decoded(rest[..<end], encoding))
            if encoding == "base64", rest[..<end].contains(0x3d) { return }
            rest.removeFirst(end)
        }
        output(decoded(rest[...], encoding))
    }

    /// Decodes up to the first padding character, ignoring bytes outside the alphabet.
    static func base64(_ text: ArraySlice<UInt8>) -> [UInt8] {
        var result: [UInt8] = []
        result.reserveCapacity(text.count / 4 * 3)
        var bits: UInt32 = 0
        var count = 0
        for byte in text {
            if byte == 0x3d { break }
            guard let value = sextet(byte) else { continue }
            bits = (bits << 6 | UInt32(value)) & 0xff_ffff
            count += 6
            if count >= 8 {
                count -= 8
                result.append(UInt8(truncatingIfNeeded: bits >> UInt32(count)))
            }
        }
        return result
    }

    private static func sextet(_ byte: UInt8) -> UInt8? {
        switch byte {
        case 0x41...0x5a: byte - 0x41
        case 0x61...0x7a: byte - 0x61 + 26
        case 0x30...0x39: byte - 0x30 + 52
        case 0x2b, 0x2d: 62
        case 0x2f, 0x5f: 63
        default: nil
        }
    }

    private static func quotedPrintable(_ text: ArraySlice<UInt8>) -> [UInt8] {
        var result: [UInt8] = []
        result.reserveCapacity(text.count)
        var index = text.startIndex
        while index < text.endIndex {
            guard text[index] == 0x3d else {
                // The pointer does not outlive the closure.
                text.withUnsafeBytes { bytes in
                    let start = index - text.startIndex
                    let end = bytes.firstIndex(of: 0x3d, from: start) ?? bytes.count
                    result += UnsafeRawBufferPointer(rebasing: bytes[start..<end])
                    index += end - start
                }
                continue
            }
            if index + 1 < text.endIndex, text[index + 1] == 0x0a {
                index += 2
            } else if index + 2 < text.endIndex, text[index + 1] == 0x0d, text[index + 2] == 0x0a {
                index += 3
            } else if index + 2 < text.endIndex, let high = hexadecimalValue(text[index + 1]),
                let low = hexadecimalValue(text[index + 2])
            {
                result.append(high << 4 | low)
                index += 3
            } else {
                result.append(0x3d)
                index += 1
            }
        }
        return result
    }
}
