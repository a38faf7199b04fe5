import Primitives
import TestSupport
import Testing

@Suite("Classes of bytes, eight at a time", .timeLimited)
struct ByteClassesTests {
    @Test("each byte is found at each position of a text", arguments: [1, 2, 3, 4, 7, 8, 9, 16, 17])
    func everyByte(count: Int) {
        for position in 0..<count {
            for byte in UInt8.min...UInt8.max {
                var text = [UInt8](repeating: 0x61, count: count)
                text[position] = byte
                #expect(text.withUnsafeBytes { $0.isASCII } == (byte < 0x80))
                #expect(text.withUnsafeBytes { $0.hasControlCharacter } == (byte < 0x20 || byte == 0x7f))
                #expect(String(lowercasing: text[...]) == String(decoding: text, as: UTF8.self).lowercased())

                let string = String(decoding: text, as: UTF8.self)
                #expect(string.inLowerCase == string.lowercased())
                #expect(string.hasNonASCII == (byte >= 0x80))
                #expect(string.contains(bytes: "@") == (byte == 0x40))
                #expect(string.split(atFirst: "@")?.before.utf8.count == (byte == 0x40 ? position : nil))
                #expect(string.split(atLast: "\0")?.before.utf8.count == (byte == 0 ? position : nil))
            }
        }
    }

    @Test("an empty text is ASCII without control characters")
    func empty() {
        let text = UnsafeRawBufferPointer(start: nil, count: 0)
        #expect(text.isASCII && !text.hasControlCharacter)
    }
}
