import Primitives
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("admission", .timeLimited)
struct AdmissionTests {
    private static let client = Ticket(9001)

    private func behind() -> NodeProbe {
        let probe = NodeProbe("up").started()
        probe.node.limitAdmission(until: probe.now.instant)
        return probe
    }

    @Test("a client waits for a lost read lease, while the node is not ready", arguments: [true, false])
    func waitsForLease(isLogin: Bool) {
        let probe = behind()
        #expect(probe.admission?.code == 451)
        probe.feed(.admissionRequested(Self.client, isLogin ? .login : .transaction))
        probe.advance(.seconds(7))
        #expect(probe.admissions.isEmpty)
        probe.node.limitAdmission(until: probe.now.instant + .seconds(2))
        probe.advance(.milliseconds(20))
        #expect(probe.admissions == [Self.client: 250])
    }

    @Test("a lease that has expired by its arrival admits only the clients that came before its end")
    func lateLease() {
        let probe = behind()
        probe.feed(.admissionRequested(Self.client, .login))
        probe.advance(.seconds(3))
        let end = probe.now.instant
        probe.feed(.admissionRequested(Ticket(9002), .login))
        probe.advance(.seconds(1))
        probe.node.limitAdmission(until: end)
        probe.advance(.seconds(1))
        #expect(probe.admissions == [Self.client: 250])
    }

    @Test("after the wait clients are refused, and later ones at once, until the node has recovered")
    func refusesAfterWait() {
        let probe = behind()
        probe.feed(.admissionRequested(Self.client, .transaction))
        probe.advance(Admission.longestWait)
        #expect(probe.admissions[Self.client] == 451)
        probe.feed(.admissionRequested(Ticket(9002), .login))
        #expect(probe.admissions[Ticket(9002)] == 451)
        probe.node.limitAdmission(until: probe.now.instant + .seconds(1))
        probe.advance(.seconds(2))
        probe.feed(.admissionRequested(Ticket(9003), .login))
        #expect(probe.admissions[Ticket(9003)] == nil)
    }

    @Test("a message whose transaction has begun needs no read lease")
    func messageNeedsNoLease() {
        let probe = behind()
        #expect(probe.answer(probe.submit().ticket) == 250)
    }

    @Test("only so many clients wait")
    func bounded() {
        let probe = behind()
        for number in 0...WaitingClients.limit { probe.feed(.admissionRequested(Ticket(UInt64(number)), .login)) }
        #expect(probe.admissions == [Ticket(UInt64(WaitingClients.limit)): 451])
    }

    @Test("nobody waits for a full queue, and a drain ends the wait")
    func lastingObstacles() {
        let full = NodeProbe("up") { $0.maximumQueuedMessages = 1 }.started()
        full.submit()
        full.feed(.admissionRequested(Self.client, .transaction))
        #expect(full.admissions == [Self.client: 452])
        let draining = behind()
        draining.feed(.admissionRequested(Self.client, .transaction))
        draining.feed(.drain)
        #expect(draining.admissions == [Self.client: 421])
    }

    @Test("with a low disk the node is not ready at once, and refuses mail 20 s later")
    func lowDisk() {
        let probe = NodeProbe("up").started()
        probe.feed(.diskSpace(free: .gibibytes(9), total: .gibibytes(100)))
        #expect(probe.admission?.code == 452)
        probe.advance(.seconds(19))
        #expect(probe.answer(probe.submit().ticket) == 250)
        probe.advance(.seconds(1))
        #expect(probe.answer(probe.submit().ticket) == 452)
    }

    @Test("a nearly full disk takes no more mail, and its clients wait for space", arguments: [true, false])
    func fullDisk(hasWriteFailed: Bool) {
        let probe = NodeProbe("up").started()
        probe.feed(hasWriteFailed ? .diskFull : .diskSpace(free: .gibibytes(4), total: .gibibytes(100)))
        let (id, ticket) = probe.submit()
        #expect(probe.answers[ticket]?.isNotStored == true && probe.message(id) == nil)
        probe.feed(.admissionRequested(Self.client, .message))
        #expect(probe.admissions.isEmpty)
        probe.reportDiskSpace()
        #expect(probe.admissions == [Self.client: 250])
    }
}
