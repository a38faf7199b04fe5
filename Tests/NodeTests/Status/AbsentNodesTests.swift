import Node
import TestSupport
import Testing

@Suite("whether absent nodes may have all copies of a journal", .timeLimited)
struct AbsentNodesTests {
    private func suspects(_ partners: [String: String?], copies: Int = 3) -> [String] {
        let absent = AbsentNodes(
            partners: partners.mapValues(AbsentNodes.partners), present: ["w", "x", "y", "z"], copies: copies)
        return partners.keys.sorted().filter(absent.mayHideMail)
    }

    @Test("not if they left one by one, and their copies were rebuilt in between")
    func inTurn() { #expect(suspects(["a": "b c", "b": "c w", "c": "w x"]) == []) }

    @Test("forgetting one of them changes nothing for the others")
    func forgotten() {
        #expect(suspects(["a": "b c", "b": "c w"]) == [])
        #expect(suspects(["b": "a c"]) == ["b"])
    }

    @Test("if they shared a journal until they left")
    func together() { #expect(suspects(["a": "b c", "b": "a c", "c": "a b", "d": "w x"]) == ["a", "b", "c"]) }

    @Test("if they named a node that no present one has met")
    func unmet() { #expect(suspects(["b": "a c", "c": "a b"]) == ["b", "c"]) }

    @Test("if they have not said, unless they are fewer than the copies")
    func unknown() {
        #expect(suspects(["a": nil, "b": nil, "c": nil]) == ["a", "b", "c"])
        #expect(suspects(["a": nil, "b": nil]) == [])
        #expect(suspects(["a": ""], copies: 1) == ["a"])
    }
}
