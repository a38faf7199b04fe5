import Cluster
import TestSupport
import Testing

@Suite("which version may be written", .timeLimited)
struct VersionGateTests {
    @Test("nothing new is written before its version is active")
    func order() {
        var gate = VersionGate(readableVersions: 4...6, diskVersion: 4)
        #expect(gate.mayWrite(4) && !gate.mayWrite(5))
        #expect(gate.nextUpgradeStep(to: 5, live: [4...6, 4...5], isHeard: false) == .storeDiskVersion(5))
        gate.raiseDiskVersion(5)
        #expect(!gate.mayWrite(5) && gate.announcedRange == "5-6" && gate.helloVersionRange == 4...6)
        #expect(gate.nextUpgradeStep(to: 5, live: [5...6, 5...5], isHeard: false) == .activate(5))
        gate.activate(5)
        #expect(gate.mayWrite(5) && !gate.mayWrite(6) && gate.helloVersionRange == 5...6)
        #expect(gate.nextUpgradeStep(to: 5, live: [], isHeard: true) == nil)
        #expect(gate.nextUpgradeStep(to: 4, live: [], isHeard: true) == nil)
    }

    @Test("one live node that has not marked its disk keeps it from being active, unless it is so elsewhere")
    func others() {
        var gate = VersionGate(readableVersions: 4...5, diskVersion: 4)
        gate.raiseDiskVersion(5)
        for slow in [4...5, 4...4, nil] as [ClosedRange<UInt32>?] {
            #expect(gate.nextUpgradeStep(to: 5, live: [5...5, slow], isHeard: false) == nil)
            #expect(gate.nextUpgradeStep(to: 5, live: [5...5, slow], isHeard: true) == .activate(5))
        }
    }

    @Test("a build changes to no version that it can't read, and a marked disk is as good as an active version")
    func limits() {
        #expect(
            VersionGate(readableVersions: 4...5, diskVersion: 4).nextUpgradeStep(to: 6, live: [], isHeard: true) == nil)
        #expect(VersionGate(readableVersions: 4...5, diskVersion: 5).mayWrite(5))
    }

    @Test("what a node announces is read back; rubbish is not")
    func announcements() {
        #expect(
            VersionGate.parseAnnouncedRange(VersionGate(readableVersions: 4...6, diskVersion: 5).announcedRange)
                == 5...6)
        for text in ["", "1", "2-1", "1-2-3", "a-b", "1-"] { #expect(VersionGate.parseAnnouncedRange(text) == nil) }
    }
}
