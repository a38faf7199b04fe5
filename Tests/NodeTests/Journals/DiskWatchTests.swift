import Primitives
import TestSupport
import Testing

@testable import Node

@Suite("Watching the disk", .timeLimited)
struct DiskWatchTests {
    /// Samples four times a second for 20 s while writes are pending. `change` runs before each sample.
    private func watch(_ change: (inout DiskWatch, Int, Instant) -> Void) -> DiskWatch {
        var watch = DiskWatch()
        for tick in 0..<80 {
            let now = Instant(nanoseconds: 0) + .milliseconds(250 * tick)
            change(&watch, tick, now)
            watch.sample(isPending: true, interval: .milliseconds(250), limit: .seconds(8), at: now)
        }
        return watch
    }

    @Test("a disk that is always busy, but completes writes, is neither slow nor stalled")
    func busy() {
        let watch = watch { watch, tick, _ in if tick % 2 == 0 { watch.recordWrite() } }
        #expect(!watch.isStalled && watch.medianWaitIfSlow == nil)
    }

    @Test("a disk that completes a write each second is slow")
    func slow() {
        let watch = watch { watch, tick, _ in if tick % 4 == 0 { watch.recordWrite() } }
        #expect(!watch.isStalled && watch.medianWaitIfSlow == .milliseconds(750))
    }

    @Test("a batch of many slow syncs is no stall")
    func longBatch() {
        #expect(!watch { watch, tick, _ in if tick % 8 == 0 { watch.recordResponse() } }.isStalled)
    }

    @Test("a full disk is stalled only once it stops reporting that it is full", arguments: [20, 80])
    func full(untilTick: Int) {
        let watch = watch { watch, tick, now in if tick % 4 == 0, tick < untilTick { watch.recordFullDisk(at: now) } }
        #expect(watch.isStalled == (untilTick == 20) && watch.medianWaitIfSlow == nil)
    }
}
