import Primitives
import TestSupport
import Testing

@testable import Feedback

@Suite("Times and numbers in reported events", .timeLimited)
struct EventValueTests {
    @Test(
        "a time may deviate from RFC 3339",
        arguments: [
            ("2026-11-30T12:00:00.6559999Z", "12:00:00.655"), ("2026-11-30 12:00:00", "12:00:00.000"),
            ("2026-11-30_12:00:00.5 UTC", "12:00:00.500"), ("2026-11-30T12:00:00.", "12:00:00.000"),
            ("2026-11-30T12:00:00.1-05:30", "17:30:00.100"), ("2026-11-30T12:00:00.+01.00", "11:00:00.000"),
            ("2026-11-30 12:00:00 +0130", "10:30:00.000"), ("2026-11-30T12:00:00-01", "13:00:00.000"),
            ("2026-11-30T12:00:00+00", "12:00:00.000"), ("2026-11-30T12:00:60Z", "12:01:00.000"),
        ])
    func lenientTime(text: String, timeOfDay: String) {
        #expect(WallTime(timestamp: text)?.rfc3339 == "2026-11-30T\(timeOfDay)Z")
    }

    @Test(
        "an impossible or incomplete time is none",
        arguments: [
            "2026-02-31T12:00:00Z", "2026-02-29T12:00:00Z", "2026-11-30T25:00:00Z", "2026-11-30T12:61:00Z",
            "2026-11-30T12:00:00+99:00", "2026-11-30T12:00Z", "2026-11-30", "",
        ])
    func noTime(text: String) { #expect(WallTime(timestamp: text) == nil) }

    @Test("long ids keep their digits, and a value that does not decode leaves the others readable")
    func values() {
        let json = JSON(parsing: Array(#"[4323372036854775807, 2.0, 0.5, 1e30, "\ud800", null, "x"]"#.utf8))
        #expect(json.elements.map(\.string) == ["4323372036854775807", "2", "0.5", "1e+30", "", "", "x"])
    }
}
