import Cluster
import TestSupport
import Testing

@Suite("which version may be written", .timeLimited)
struct VersionGateTests {
    @Test("nothing new is written before its version is active")
    func order() {
        var gate = VersionGate(readableVersions: 1...3)
        #expect(gate.mayWrite(1) && !gate.mayWrite(2))
        #expect(gate.nextUpgradeStep(to: 2, live: [1...3, 1...2], isHeard: false) == .storeDiskVersion(2))
        gate.raiseDiskVersion(2)
        #expect(!gate.mayWrite(2) && gate.announcedRange == "2-3" && gate.helloVersionRange == 1...3)
        #expect(gate.nextUpgradeStep(to: 2, live: [2...3, 2...2], isHeard: false) == .activate(2))
        gate.activate(2)
        #expect(gate.mayWrite(2) && !gate.mayWrite(3) && gate.helloVersionRange == 2...3)
        #expect(gate.nextUpgradeStep(to: 2, live: [], isHeard: true) == nil)
        #expect(gate.nextUpgradeStep(to: 1, live: [], isHeard: true) == nil)
    }

    @Test("one live node that has not marked its disk keeps it from being active, unless it is so elsewhere")
    func others() {
        var gate = VersionGate(readableVersions: 1...2)
        gate.raiseDiskVersion(2)
        for slow in [1...2, 1...1, nil] as [ClosedRange<UInt32>?] {
            #expect(gate.nextUpgradeStep(to: 2, live: [2...2, slow], isHeard: false) == nil)
            #expect(gate.nextUpgradeStep(to: 2, live: [2...2, slow], isHeard: true) == .activate(2))
        }
    }

    @Test("a build changes to no version that it can't read, and a marked disk is as good as an active version")
    func limits() {
        #expect(VersionGate(readableVersions: 1...2).nextUpgradeStep(to: 3, live: [], isHeard: true) == nil)
        #expect(VersionGate(readableVersions: 1...2, diskVersion: 2).mayWrite(2))
    }

    @Test("what a node announces is read back; rubbish is not")
    func announcements() {
        #expect(
            VersionGate.parseAnnouncedRange(VersionGate(readableVersions: 1...3, diskVersion: 2).announcedRange)
                == 2...3)
        for text in ["", "1", "2-1", "1-2-3", "a-b", "1-"] { #expect(VersionGate.parseAnnouncedRange(text) == nil) }
    }
}
