import Primitives
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite(.timeLimited)
struct SuppressionListTests: ComponentTests {
    @Test("a bounce without a conclusive code suppresses only when repeated")
    func bounces() {
        var list = SuppressionList()
        let vague = Reply(550, 5, 0, 0, "No such user")
        #expect(list.recordBounce(of: address("a@x.example"), vague) == false)
        #expect(list.recordBounce(of: address("a@x.example"), vague) == true)
        #expect(list.recordBounce(of: address("b@x.example"), Reply(550, 5, 1, 1, "No such user")) == true)
    }

    @Test("every key needs a lookup while the index is incomplete")
    func incomplete() {
        var index = SuppressionIndex()
        index.beginLoading()
        #expect(index.mayContain("key"))
        index.endLoading()
        #expect(!index.mayContain("key"))
        index.setBehind(true)
        #expect(index.mayContain("key"))
    }
}
