import Primitives
import TestSupport
import Testing

@testable import Feedback

@Suite("Limits on reported events", .timeLimited)
struct EventLimitsTests {
    @Test("a record stays small, even if a field is one long character")
    func recordSize() {
        let long = "e" + String(repeating: "\u{301}", count: 100_000)
        var event = ReportedEvent(.bounced, recipient: long)
        (event.eventID, event.text, event.remoteHost) = (long, long, long)
        let record = FeedbackRecord(
            message: MessageID(.zero), recipient: Array(event.recipient.utf8), upstream: "ses", event: event,
            receivedAt: WallTime(milliseconds: 0), arrivalChannel: "event")
        let sizes = [
            record.recipient.count, record.text.count, record.eventID.utf8.count, record.remoteHost.utf8.count,
        ]
        #expect(sizes.allSatisfy { $0 <= ReportedEvent.maximumTextLength })
    }

    @Test("JSON is rejected beyond 32 levels, and beyond the number of values that the caller allows")
    func jsonSize() {
        func nested(_ depth: Int) -> [UInt8] {
            Array((String(repeating: "[", count: depth) + String(repeating: "]", count: depth)).utf8)
        }
        #expect(JSON(parsing: nested(32)) != nil)
        #expect(JSON(parsing: nested(33)) == nil)
        #expect(JSON(parsing: Array("[1, 2]".utf8), maximumValues: 3) != nil)
        #expect(JSON(parsing: Array("[1, 2, 3]".utf8), maximumValues: 3) == nil)
    }
}
