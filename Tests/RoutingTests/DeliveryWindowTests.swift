import Primitives
import Routing
import TestSupport
import Testing

@Suite("delivery windows", .timeLimited)
struct DeliveryWindowTests {
    private static func time(_ text: String) -> WallTime {
        WallTime(rfc3339: text + ":00.000Z") ?? WallTime(milliseconds: 0)
    }

    /// Berlin's UTC offsets around the clock changes of 2027.
    private static let offsets = [
        DeliveryWindow.UTCOffsetChange(from: time("2026-10-25T01:00"), seconds: 3600),
        DeliveryWindow.UTCOffsetChange(from: time("2027-03-28T01:00"), seconds: 7200),
        DeliveryWindow.UTCOffsetChange(from: time("2027-10-31T01:00"), seconds: 3600),
    ]

    @Test(
        "mail waits for the next opening, through changes of the clock",
        arguments: [
            // Monday to Friday, 08:00 to 20:00.
            ("2027-01-04T07:00", nil), ("2027-01-04T06:59", "2027-01-04T07:00"),
            ("2027-01-04T19:00", "2027-01-05T07:00"),
            ("2027-01-08T19:30", "2027-01-11T07:00"), ("2027-03-26T19:30", "2027-03-29T06:00"),
            ("2027-10-29T18:30", "2027-11-01T07:00"), ("2027-07-05T17:59", nil),
        ] as [(String, String?)])
    func office(_ now: String, _ opening: String?) {
        let window = DeliveryWindow(opens: 480, closes: 1200, days: [1, 2, 3, 4, 5], offsets: Self.offsets)
        #expect(window.nextOpening(after: Self.time(now)) == opening.map(Self.time))
    }

    @Test(
        "a window in the skipped hour opens at the clock change",
        // Standard time and the shift, in minutes: New York, St. John's, London, Berlin, Lord Howe, Troll.
        arguments: [(-300, 60), (-210, 60), (0, 60), (60, 60), (630, 30), (0, 120)],
        [(120, 300), (135, 300), (120, 150), (130, 140), (120, 180)])
    func skippedHour(zone: (standard: Int, shift: Int), hours: (opens: Int, closes: Int)) throws {
        let change = Self.time("2027-03-14T02:00") + .seconds(-60 * zone.standard)
        let offsets = [
            DeliveryWindow.UTCOffsetChange(from: Self.time("2026-11-01T00:00"), seconds: 60 * zone.standard),
            DeliveryWindow.UTCOffsetChange(from: change, seconds: 60 * (zone.standard + zone.shift)),
        ]
        let window = DeliveryWindow(opens: hours.opens, closes: hours.closes, days: [0], offsets: offsets)
        for minutes in [-3000, -60, -1] {
            #expect(window.nextOpening(after: change + .seconds(60 * minutes)) == change)
        }
        for minutes in [0, 9] { #expect(window.nextOpening(after: change + .seconds(60 * minutes)) == nil) }
        #expect(try #require(window.nextOpening(after: change + .hours(3))) > change + .days(6))
    }

    @Test("a window in the repeated hour opens both times")
    func repeatedHour() {
        let window = DeliveryWindow(opens: 130, closes: 150, days: Set(0..<7), offsets: Self.offsets)
        let cases = [
            ("2027-10-30T20:00", "2027-10-31T00:10"), ("2027-10-31T00:10", nil),
            ("2027-10-31T00:30", "2027-10-31T01:10"),
            ("2027-10-31T01:29", nil), ("2027-10-31T01:30", "2027-11-01T01:10"),
        ]
        for (now, opening) in cases { #expect(window.nextOpening(after: Self.time(now)) == opening.map(Self.time)) }
    }

    @Test("one that ends before it begins goes on past midnight")
    func night() {
        let window = DeliveryWindow(opens: 1320, closes: 120, days: [6], offsets: [])
        let cases = [
            ("2027-01-09T21:59", "2027-01-09T22:00"), ("2027-01-09T22:00", nil), ("2027-01-10T01:59", nil),
            ("2027-01-10T02:00", "2027-01-16T22:00"), ("2027-01-09T01:00", "2027-01-09T22:00"),
        ]
        for (now, opening) in cases {
            #expect(window.nextOpening(after: Self.time(now)) == opening.map(Self.time), "\(now)")
        }
    }
}
