import Journal
import Primitives
import Routing
import TestSupport
import Testing

@testable import MailHistory

@Suite("The history of large messages", .timeLimited)
struct LargeMessageTests {
    @Test("single recipients are found by position and by address among more rows than one search returns")
    func singleRecipients() throws {
        let bench = try Bench()
        let id = bench.id(1)
        bench.accept(id, to: (0..<12_000).map { "r\($0)@example.net" })
        bench.accept(bench.id(2), to: ["r7@example.net"])
        try bench.read()
        let rows = try bench.history.find([id.ulid], recipients: [id.ulid: [0, 11_999]])
        #expect(rows.map(\.localPart) == ["r11999", "r0"])
        try HistoryWriter(bench.history, classifier: .standard).recordComplaint(id, by: "r7@example.net")
        let complaints = try bench.find { $0.isComplaint = true }
        #expect(complaints.map(\.id) == [id] && complaints.map(\.recipientIndex) == [7])
    }

    @Test("a long reason in an older node's frame is not copied whole into every row")
    func longReason() {
        var row = MailRow(
            id: MessageID(.zero), recipientIndex: 0, localPart: "ann", domain: "example.net", sender: "", user: "",
            size: 1,
            messageID: "", changedAt: WallTime(milliseconds: 0))
        row.setOperatorComment(by: "ann", reason: String(repeating: "x", count: 900_000))
        #expect(row.reply == "by ann: " + String(repeating: "x", count: 1000))
    }
}
