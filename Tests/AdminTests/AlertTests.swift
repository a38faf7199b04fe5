import Primitives
import TestSupport
import Testing

@testable import Alerts
@testable import ClusterStatus

@Suite(.timeLimited) struct AlertTests {
    /// The seconds at which notices are sent within an hour; negative for an end.
    private func notices(
        _ name: String, planned: [String: Duration] = [:], silent: [String] = [], isPresent: (Int) -> Bool
    ) -> [Int] {
        let start = Instant(nanoseconds: 0)
        var alert = Alert(key: .init(name: name, subject: "b", severity: "degraded"), summary: "", started: 0)
        alert.nodes = ["b"]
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

    @Test func aSilentNodeDoesNotKeepNoAnswerOpen() {
        #expect(notices("no-answer", silent: ["b"]) { $0 <= 100 } == [8, -110])
    }

    @Test(arguments: [("certificate-expiry", "certificate-expiry"), ("delivery-late", "delivery-stalled")])
    func aProblemThatGetsWorseAlertsAgainAndIsNotResolved(mild: String, grave: String) {
        let start = Instant(nanoseconds: 0)
        var (sightings, ledger) = (ObservedProblems(at: start), AlertLedger())
        let sent = stride(from: 0, to: 300, by: 2).flatMap { second in
            let now = Now(instant: start + .seconds(second), wall: .epoch + .seconds(second))
            let key = Alert.Key(
                name: second < 100 ? mild : grave, subject: "s", severity: second < 100 ? "warning" : "degraded")
            sightings.observe(
                second <= 200 ? [Alert(key: key, summary: "", started: 0)] : [], planned: [:], silent: [],
                at: now.instant)
            let news = ledger.unsentAlerts(sightings, onlyDegraded: false, at: now)
            ledger.record(news)
            return news.map { $0.ended == nil ? second : -second }
        }
        #expect(sent == [8, 108, -210, -210])
    }

    @Test(arguments: [1, 40]) func storedAlertsKeepASummary(count: Int) throws {
        let alerts = (0..<count).map {
            Alert(
                key: .init(name: "disk-low", subject: "n\($0)", severity: "degraded"),
                summary: String(repeating: "x", count: 150), started: 0)
        }
        let stored = OpenAlerts(recordName: "id", alerts).alerts(at: .epoch)
        #expect(stored.map(\.key) == alerts.map(\.key) && stored[0].summary == alerts[0].summary)
        #expect(count == 1 || stored.last?.summary == "disk-low of n39")
    }

    @Test func aReplyStaysTextInSlack() {
        let alert = Alert(
            key: .init(name: "n", subject: "", severity: "warning"), summary: "```\n<!channel>", started: 0)
        let body = String(
            decoding: AlertNotice(alerts: [alert], cluster: "c", node: "a").slackPayload.bytes, as: UTF8.self)
        #expect(body.contains("warning n: ˋˋˋ &lt;!channel&gt;"))
    }
}
