import Node
import Primitives
import TestSupport
import Testing

@Suite("compaction on a full disk", .timeLimited)
struct CompactionRetryTests {
    @Test("after a failure, the next checkpoint omits what has finished since")
    func newerCheckpoint() throws {
        let probe = NodeProbe("up").started()
        let ids = (0..<3).map { _ in probe.submit { $0.hold(reason: "test") }.id }
        probe.isFull = true
        probe.reportDiskSpace()
        probe.command(.cancel, ids[0])
        probe.feed(.compactJournals)
        probe.advance(.seconds(1))
        #expect(probe.checkpoints == [[ids[1], ids[2]]])
        probe.command(.cancel, ids[1])
        for _ in 0..<60 { probe.advance(.seconds(1)) }
        #expect(probe.checkpoints == [[ids[1], ids[2]], [ids[2]]])
    }
}
