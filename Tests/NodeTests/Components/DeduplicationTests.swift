import Journal
import Primitives
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite(.timeLimited)
struct DeduplicationTests: ComponentTests {
    @Test("submissions with the same key share a lookup, which waits for both homes")
    func lookup() {
        let key = MessageFingerprint(.key, high: 1, low: 2)
        let submission = Submission(
            id: messageID, envelope: Envelope(reversePath: nil), addedHeaders: [], content: .inline([]), size: 0,
            hasEightBit: false)
        var lookups = KeyLookups(me: disk("a"))
        lookups.enable()
        _ = lookups.update(members: [disk("b"), disk("c")], subscribers: [])
        #expect(lookups.begin(key, Ticket(1), submission, at: start)?.count == 2)
        #expect(lookups.begin(key, Ticket(2), submission, at: start) == [])
        #expect(lookups.firstExpired(at: time(1).instant) == key)
        #expect(lookups.stopWaiting(for: disk("b"), about: key) == false)
        #expect(lookups.stopWaiting(for: disk("c"), about: key) == true)
        #expect(lookups.end(key).count == 2)
        #expect(lookups.nextDeadline == nil)
    }

    @Test("mail waits for reports only after a sudden loss", arguments: [true, false])
    func loss(isSudden: Bool) {
        var reports = AcceptReports()
        reports.recordLoss(of: disk("b"), isSudden: isSudden, at: start)
        #expect(reports.awaitsReport(from: [disk("c")], at: start) == isSudden)
        reports.recordReport(on: disk("b"), from: disk("c"), at: start)
        #expect(!reports.awaitsReport(from: [disk("c")], at: start))
        reports.tick(at: time(1).instant)
        #expect(reports.nextDeadline == nil)
    }

    @Test("a node that has sent a report gets exactly one")
    func reply() {
        var reports = AcceptReports()
        reports.recordReport(on: disk("b"), from: disk("c"), at: start)
        #expect(reports.takePeerRecipients(ofReportOn: disk("b"), among: []) == [disk("c")])
        #expect(reports.takePeerRecipients(ofReportOn: disk("b"), among: [disk("c")]) == [])
    }
}
