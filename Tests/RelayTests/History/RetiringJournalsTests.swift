import Foundation
import Primitives
import TestSupport
import Testing

@testable import DataDirectory
@testable import HistoryRecording

@Suite("Waiting for the trace of a retired journal", .timeLimited)
struct RetiringJournalsTests {
    @Test("the wait ends when the journal is reported gone, and otherwise in doubt")
    func waiting() throws {
        let temporary = try TemporaryDirectory()
        defer { withExtendedLifetime(temporary) {} }
        let directory = try DataDirectory(path: temporary.path, cluster: "mail", node: "a")
        let (journal, signal) = (JournalID(.zero), RetiringJournals.Signal())
        let path = directory.journalPath(journal)
        try Data().write(to: URL(filePath: path))

        var impatient = RetiringJournals(in: directory, signal: signal, longestWait: .milliseconds(5))
        signal.notify()
        let hasTraceDespiteFile = impatient.awaitTraces(of: [journal])
        #expect(!hasTraceDespiteFile)

        var patient = RetiringJournals(in: directory, signal: signal, longestWait: .seconds(60))
        let began = ContinuousClock.now
        Thread.detachNewThread {
            unlink(path)
            signal.notify()
        }
        let hasTrace = patient.awaitTraces(of: [journal])
        #expect(hasTrace && ContinuousClock.now - began < .seconds(60))
    }
}
