import Authentication
import Primitives
import TestSupport
import Testing

@Suite("OAuth tokens", .timeLimited)
struct TokenTests {
    private let request = TokenRequest(clientID: "app", clientSecret: "a&b c", refreshToken: "1//r", scope: nil)
    private let start = Instant(nanoseconds: 0)

    private func grant(_ json: String) throws -> TokenRequest.Grant {
        try request.parseGrant(status: 200, body: Array(json.utf8))
    }

    @Test(
        "the lifetime is a number or a string, and is bounded",
        arguments: [("3599", 3599), ("\"600\"", 600), ("null", 3600), ("\"nan\"", 3600), ("-5", 1), ("1e30", 86_400)])
    func lifetime(_ value: String, _ seconds: Int) throws {
        #expect(try grant(#"{"access_token": "t", "expires_in": \#(value)}"#).lifetime == .seconds(seconds))
    }

    @Test("a token is renewed at half its lifetime, and outlasts failures until shortly before it expires")
    func renewal() throws {
        var schedule = TokenSchedule(at: start)
        schedule.recordGrant(try grant(#"{"access_token": "t", "expires_in": 1000}"#), start: start)
        #expect(schedule.nextRequestAt == start + .seconds(500))
        let pauses = (0..<7).map { _ in
            let now = schedule.nextRequestAt
            schedule.recordFailure(.init("down", isPermanent: false), at: now)
            return schedule.nextRequestAt - now
        }
        #expect(pauses == [1, 2, 4, 8, 16, 30, 30].map { .seconds($0) })
        #expect(schedule.token(at: start + .seconds(899))?.text.revealed == "t")
        #expect(schedule.token(at: start + .seconds(901)) == nil)
    }

    @Test("rejections of the current token cause one request in ten seconds")
    func rejection() throws {
        var schedule = TokenSchedule(at: start)
        let hour = try grant(#"{"access_token": "t"}"#)
        let isDue = [("old", 0), ("t", 1), ("t", 10), ("t", 11)].map { token, seconds in
            schedule.recordGrant(hour, start: start)
            schedule.recordTokenRejection(Sensitive(token), at: start + .seconds(seconds))
            return schedule.nextRequestAt == start + .seconds(seconds)
        }
        #expect(isDue == [false, true, false, true])
    }
}
