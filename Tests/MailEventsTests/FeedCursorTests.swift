import MailEvents
import Primitives
import TestSupport
import Testing

@Suite("Cursors of the event feed", .timeLimited)
struct FeedCursorTests {
    @Test("a cursor is read as it was written", arguments: 0..<20 as Range<UInt64>)
    func roundTrip(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var cursor = FeedCursor(
            batch: "001790000000000" + String(random.next(), radix: 16), readEventCount: Int(random.next() % 65536))
        cursor.nodeLogPositions = (0..<seed % 4).map {
            FeedPosition(
                node: "node\($0)", session: Int64(truncatingIfNeeded: random.next()),
                position: Int64(random.next() >> 1))
        }
        #expect(FeedCursor(cursor.description) == cursor)
    }

    @Test(
        "malformed positions are rejected",
        arguments: ["_", "_1-2", "_1-2-x!", "_zzzzzzz-1-1", "_1-1-3w5e11264sgsf", "_1-1-1_1-1-1_1-1-1_1-1-1"])
    func malformed(positions: String) { #expect(FeedCursor("001790000000000abc-3" + positions) == nil) }
}
