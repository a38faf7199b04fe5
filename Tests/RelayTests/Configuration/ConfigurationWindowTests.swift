import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Configuration
@testable import Submission

@Suite("Configuration of delivery windows and rewriting", .timeLimited)
struct ConfigurationWindowTests {
    private func read(_ route: String, rest: String = "") -> Configuration.LoadResult {
        let text = """
            { node: { name: "a" }, smtp: { hostname: "r.example", listeners: [{ address: "0.0.0.0:2525" }], relayFrom: ["::1"] },
              upstreams: [{ name: "own", address: ["10.0.1.5:25"] }], routes: [{ upstreams: ["own"], \(route) }], \(rest) }
            """
        return Configuration.read(Array(text.utf8))
    }

    private func time(_ text: String) throws -> WallTime { try #require(WallTime(rfc3339: text)) }

    @Test("a window opens by the clock of its place, through the changes of its time")
    func daylightSaving() throws {
        let reading = read(#"hours: "08:00-20:00", days: "mon-fri", timeZone: "Europe/Berlin""#)
        #expect(reading.errors.isEmpty)
        let window = try #require(reading.configuration?.routes[0].window)
        // Friday evening in winter; the clocks change on the last Sunday of March.
        #expect(window.nextOpening(after: try time("2027-03-26T18:59:59Z")) == nil)
        #expect(window.nextOpening(after: try time("2027-03-26T19:00:00Z")) == (try time("2027-03-29T06:00:00Z")))
        #expect(window.nextOpening(after: try time("2027-10-29T18:00:00Z")) == (try time("2027-11-01T07:00:00Z")))
        // Years beyond those that the database has.
        #expect(window.nextOpening(after: try time("2040-07-02T05:00:00Z")) == (try time("2040-07-02T06:00:00Z")))
    }

    @Test(
        "what is no window is named",
        arguments: [
            (#"hours: "8-20""#, "hours"), (#"hours: "08:00""#, "hours"), (#"hours: "08:00-25:00""#, "hours"),
            (#"days: "mon-xyz""#, "days"), (#"days: []"#, "days"), (#"timeZone: "Europe/Atlantis""#, "timeZone"),
            (#"timeZone: "../../etc/passwd""#, "timeZone"),
        ])
    func errors(route: String, key: String) {
        let errors = read(route).errors
        #expect(errors.count == 1 && errors.first?.path == "routes[0].\(key)")
    }

    @Test("zones without summer time, and half hours")
    func otherZones() throws {
        let now = try time("2026-12-22T00:00:00Z")
        #expect(TimeZoneFile.offsets(of: "Asia/Kolkata", from: now)?.last?.seconds == 19_800)
        #expect(ZoneRule("<+0330>-3:30")?.standardOffset == 12_600)
        let newYork = try #require(ZoneRule("EST5EDT,M3.2.0,M11.1.0"))
        #expect(
            newYork.transitions(in: 2027).map(\.from) == [
                try time("2027-03-14T07:00:00Z"), try time("2027-11-07T06:00:00Z"),
            ])
        #expect(TimeZoneFile.offsets([1, 2, 3], from: now) == nil)
    }

    @Test(
        "what can't be rewritten is named",
        arguments: [
            ("{ user: \"a\" }", "rewrite[0]"), ("{ from: \"nobody\" }", "rewrite[0].from"),
            ("{ add: { \"Received\": \"x\" } }", "rewrite[0].add"),
            ("{ add: { \"X-A\": \"a\\nb\" } }", "rewrite[0].add.X-A"),
            ("{ envelopeSender: \"x\" }", "rewrite[0].envelopeSender"),
            ("{ from: \"A, B <b@example.com>\" }", "rewrite[0].from"),
            ("{ add: { \"Bcc\": \"x@example.com\" } }", "rewrite[0].add"),
        ])
    func rewriteErrors(rewrite: String, path: String) {
        #expect(read("", rest: "rewrite: [\(rewrite)]").errors.contains { $0.path == path })
    }
    @Test("rewriting for some recipients needs all of the message to be for them")
    func rewriteByRecipient() throws {
        let text = "rewrite: [{ recipientDomain: [\"gmail.com\", \"*.Example\"], remove: [\"X-Mailer\"] }]"
        let rewrites = try #require(read("", rest: text).configuration).rewrites
        func isChanged(_ recipients: String...) -> Bool {
            let recipients = recipients.map { Address(parsed: Array($0.utf8)) }
            return rewrites.matching(user: "", sender: nil, client: "", recipients: recipients) != nil
        }
        #expect(isChanged("a@Gmail.com") && isChanged("a@gmail.com", "b@shop.example"))
        #expect(!isChanged("a@other.net") && !isChanged("a@gmail.com", "b@other.net"))
    }
}
