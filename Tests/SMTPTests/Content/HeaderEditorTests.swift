import TestSupport
import Testing

@testable import SMTP

@Suite("Editing a header for an upstream", .timeLimited)
struct HeaderEditorTests {
    private static let rest = "From: <ann@news.example.com>\r\n\r\nDKIM-Signature: in the body\r\nX-A: too\r\n"

    private static func signature(
        _ selector: String, d: String = "example.com", a: String = "rsa", h: String = "from"
    ) -> String {
        "DKIM-Signature: v=1; a=\(a)-sha256;\r\n\td=\(d); s=\(selector); h=\(h);\r\n b=AAAA\r\n"
    }

    private func edited(_ message: String, defaults: [String: String] = [:], pieces size: Int) throws -> String {
        var editor = try #require(
            HeaderEditor(defaultFields: defaults, keepsOneSignature: true, replacedFields: ["date"]))
        let bytes = Array(message.utf8)
        var output: [UInt8] = []
        for start in stride(from: 0, to: bytes.count, by: size) {
            output += editor.append(bytes[start...].prefix(size))
        }
        return String(decoding: output + editor.finish(), as: UTF8.self)
    }

    @Test("the signature that is most likely to count is kept", arguments: [1, 7, 1000])
    func choice(size: Int) throws {
        let (old, new) = (Self.signature("old"), Self.signature("new"))
        let (ed25519, dated) = (Self.signature("e", a: "ed25519"), Self.signature("t", h: "From : Date"))
        let foreign = Self.signature("x", d: "ample.com")
        for (signatures, kept) in [
            ([], ""), ([foreign], foreign), ([old, new], old), ([ed25519, old, new], old), ([dated, ed25519], ed25519),
            ([foreign, dated], dated), (["dkim-signature : \r\n", old], old),
        ] {
            #expect(try edited(signatures.joined() + Self.rest, pieces: size) == kept + Self.rest)
        }
        #expect(try edited(old + new, pieces: size) == old)
    }

    @Test("a default is added only if the header lacks the field", arguments: [1, 1000])
    func defaults(size: Int) throws {
        let message = "x-b: client\r\n" + Self.rest
        #expect(try edited(message, defaults: ["X-A": "1", "X-B": "2"], pieces: size) == "X-A: 1\r\n" + message)
        #expect(HeaderEditor(defaultFields: [:], keepsOneSignature: false, replacedFields: []) == nil)
    }

    @Test("a field at the limit of the buffer stays whole")
    func longHeader() throws {
        let (old, new) = (Self.signature("old"), Self.signature("new"))
        let filler =
            "X: " + String(repeating: "x", count: HeaderEditor.maximumBufferedBytes - 2 * old.utf8.count - 30) + "\r\n"
        let message = old + new + filler + new + Self.rest
        let isWhole = try edited(message, pieces: HeaderEditor.maximumBufferedBytes) == old + filler + new + Self.rest
        #expect(isWhole)
    }
}
