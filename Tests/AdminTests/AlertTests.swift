import Primitives
import TestSupport
import Testing

@testable import Alerts

@Suite(.timeLimited) struct AlertTests {
    /// The seconds at which notices are sent within an hour; negative for an end.
    private func notices(
        _ name: String, planned: [String: Duration] = [:], silent: [String] = [], isPresent: (Int) -> Bool
    ) -> [Int] {
        let start = Instant(nanoseconds: 0)
        let alert = Alert(
            key: .init(name: name, subject: "b", severity: "degraded"), summary: "", nodes: ["b"], started: 0)
        var (sightings, ledger) = (ObservedProblems(at: start), AlertLedger())
        return stride(from: 0, to: 3600, by: 2).flatMap { second in
            let now = Now(instant: start + .seconds(second), wall: .epoch + .seconds(second))
            sightings.observe(isPresent(second) ? [alert] : [], planned: planned, silent: silent, at: now.instant)
            // Another node sends each time.
            var successor = AlertLedger()
            successor.merge(ledger)
            let news = successor.unsentAlerts(sightings, onlyDegraded: false, at: now)
            ledger.record(news)
            return news.map { $0.ended == nil ? second : -second }
        }
    }

    @Test func aProblemIsSentOnceAndABriefOneNever() {
        #expect(notices("disk-low") { $0 <= 100 } == [8, -110])
        #expect(notices("disk-low") { $0 <= 4 } == [])
    }

    @Test func flappingIsDamped() {
        #expect(notices("upstream-down") { $0 % 100 <= 20 && $0 < 2000 } == [8, -30, 108, -2520])
    }

    @Test func maintenanceIsQuietUnlessItOverruns() {
        let planned = ["b": Duration.minutes(5)]
        #expect(notices("node-drained", planned: planned) { _ in true } == [])
        #expect(notices("none-may-fail", planned: planned) { $0 < 200 } == [])
        #expect(notices("node-down", planned: planned) { _ in true } == [300])
        #expect(notices("node-down", planned: ["c": .minutes(5)]) { _ in true } == [8])
        #expect(notices("no-majority", planned: planned) { _ in true } == [8])
    }

    @Test func aDeadNodesProblemStaysOpen() { #expect(notices("disk-low", silent: ["b"]) { $0 < 100 } == [8]) }

    @Test func aReplyStaysTextInSlack() {
        let alert = Alert(
            key: .init(name: "n", subject: "", severity: "warning"), summary: "```\n<!channel>", started: 0)
        let body = String(
            decoding: AlertNotice(alerts: [alert], cluster: "c", node: "a").slackPayload.bytes, as: UTF8.self)
        #expect(body.contains("warning n: ''' &lt;!channel&gt;"))
    }
}
