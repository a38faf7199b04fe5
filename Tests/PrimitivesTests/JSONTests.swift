import Foundation
import Primitives
import TestSupport
import Testing

@Suite(.timeLimited)
struct JSONTests {
    private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

    @Test("members keep their order, and absent ones are omitted")
    func order() {
        let value = JSON.object([
            "z": .absent, "b": .texts(["[", "a\n\"\\"]), "a": .list([.list([]), .absent, .bool(true), .number(-1)]),
        ])
        #expect(text(value.bytes) == #"{"b":["[","a\u000A\"\\"],"a":[[],null,true,-1]}"#)
    }

    @Test("a literal writes nil as null, and adding nil adds nothing")
    func literal() {
        let value: JSON = ["none": nil, "whole": 24.0, "half": 0.5, "list": [1, 2], "labels": ["b": "1", "a": "2"]]
        #expect(
            text(value.adding("next", nil).adding("last", true).bytes)
                == #"{"none":null,"whole":24,"half":0.5,"list":[1,2],"labels":{"a":"2","b":"1"},"last":true}"#)
        #expect(value["whole"] == .number(24))
        #expect(value["next"] == nil)
    }

    @Test("sorted output equals that of JSONEncoder")
    func sorted() throws {
        let ascii = String(decoding: 0..<UInt8(128), as: UTF8.self)
        let names = ["b", "B", "a_b", "aB", "a10", "a9", "ID", "Id", "é", "e\u{301}x", "\u{2028}", "😀", "", ascii]
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let expected = try encoder.encode([Dictionary(uniqueKeysWithValues: zip(names, names))])
        #expect(JSON.list([.members(names.map { ($0, .text($0)) })]).sortedBytes == Array(expected))
    }
}
