import Primitives
import TestSupport
import Testing

@testable import SMTP

@Suite("Long base64 texts", .timeLimited)
struct Base64ScannerTests {
    @Test(
        "in pieces of any size, MIME skips what a request may not contain",
        arguments: [
            ("", "", false), ("QUJD", "ABC", false), ("QUJDRA==", "ABCD", false), ("QUJDRA", "ABCD", false),
            ("QU\r\n J\tDRA=\n=\n", "ABCD", false), ("Pj4-Pz8_Pj4+Pz8/", ">>>???>>>???", false),
            ("QU*JéD", "ABC", true), ("QQ==QUJD", "A", true), ("QUJD=QQ", "ABC", true), ("QUJDR", "ABC", true),
        ])
    func pieces(text: String, content: String, isMalformed: Bool) {
        let bytes = Array(text.utf8)
        #expect(TransferDecoding.decoded(bytes[...], "base64") == Array(content.utf8))
        for size in 1...bytes.count + 1 {
            let pieces = stride(from: 0, to: bytes.count, by: size).map { bytes[$0...].prefix(size) }
            var (scanner, decoded) = (Base64Scanner(), [UInt8]())
            TransferDecoding.decode(pieces, "base64") { decoded += $0 }
            #expect(decoded == Array(content.utf8))
            for piece in pieces { _ = scanner.digits(in: piece) }
            _ = scanner.digits(in: [], isLast: true)
            #expect(scanner.isMalformed == isMalformed)
        }
    }
}
