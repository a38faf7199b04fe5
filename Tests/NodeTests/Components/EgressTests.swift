import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite(.timeLimited)
struct EgressTests: ComponentTests {
    @Test("peers are asked for help only once a denial has lasted")
    func request() {
        let router = Router(
            upstreams: [Upstream(name: "up", addresses: ["up.example:25"])], routes: [], bounceUpstreams: [])
        var egress = EgressFailover()
        egress.recordDenial(by: 0, Reply(554, 5, 7, 1, "Relay access denied"), domain: "", router, at: start)
        #expect(egress.probeRequests(for: egress.faulty, router, time(1)) == [])
        #expect(egress.probeRequests(for: egress.faulty, router, time(2)).map(\.upstream) == ["up"])
    }

    @Test("a journal that keeps moving stays longer", arguments: [(0, 3), (3, 8), (4, 16), (7, 128), (8, 660)])
    func tenure(takeovers: Int, seconds: Int) {
        var transfers = JournalTransfers()
        for _ in 0..<takeovers { transfers.recordTakeover(of: journal, from: "b", at: start) }
        let served = [seconds - 1, seconds].map {
            transfers.hasOwnedLongEnough(journal, ownedFor: .seconds($0), heldJournals: 0, hasUncertainMail: true)
        }
        #expect(served == [false, true])
    }

    @Test("a nomination that gossip repeats causes only one retry")
    func nomination() {
        var transfers = JournalTransfers()
        let offer = EgressReport.SuccessorNomination(journal: journal, epoch: 2, successor: "a", upstreamsToRetry: [])
        #expect(transfers.add(offer: offer) == true)
        transfers.complete(offer)
        #expect(transfers.add(offer: offer) == false)
    }
}
