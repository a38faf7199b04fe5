internal import Primitives

/// Decodes base64 and quoted-printable bodies (RFC 2045 §6). Some reports use these too, although their RFCs require 7bit.
enum TransferDecoding {
    static func decoded(_ text: ArraySlice<UInt8>, _ encoding: String) -> [UInt8] {
        switch encoding {
        case "base64":
            var scanner = Base64Scanner()
            return scanner.digits(in: text, isLast: true).decoded
        case "quoted-printable": return quotedPrintable(text)
        default: return Array(text)
        }
    }

    /// Like `decoded`, for a body in pieces.
    static func decode(_ pieces: some Sequence<ArraySlice<UInt8>>, _ encoding: String, to output: ([UInt8]) -> Void) {
        if encoding == "base64" {
            var scanner = Base64Scanner()
            for piece in pieces { output(scanner.digits(in: piece).decoded) }
            return output(scanner.digits(in: [], isLast: true).decoded)
        }
        var rest: [UInt8] = []
        for piece in pieces {
            rest += piece
            // An escape of quoted-printable may continue in the next piece.
            let end = rest.suffix(2).firstIndex(of: 0x3d) ?? rest.count
            output(decoded(rest[..<end], encoding))
            rest.removeFirst(end)
        }
        output(decoded(rest[...], encoding))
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
