import Primitives
import TestSupport
import Testing

@Suite("Measuring JSON", .timeLimited)
struct JSONComplexityTests {
    @Test(
        "values and levels are counted outside strings only",
        arguments: [
            ("1", 1, 0), ("[1, 2, 3]", 4, 1), (#"{"a": [1, {"b": 2}], "c": [3]}"#, 7, 3), (#"["[{,", "\"[,"]"#, 3, 1),
            (#"["\\", [1]]"#, 4, 2),
        ])
    func counts(json: String, values: Int, depth: Int) {
        let size = JSONComplexity(of: Array(json.utf8))
        #expect(size.valueCount == values && size.depth == depth)
    }
}
