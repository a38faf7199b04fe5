import Primitives
import TestSupport
import Testing

@testable import EventLoop
@testable import Relay
@testable import SMTPServer

@Suite("How long a session waits for its client", .timeLimited)
struct ClientTimeoutTrackerTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    /// Lets a client send so many bytes each time after so long; how long until it is given up, at most a day.
    private func timeout(_ pace: ClientTimeoutTracker, bytes: Int, every pause: Duration) -> Duration {
        var pace = pace
        var now = start
        while now - start < .days(1) {
            let deadline = pace.beginWait(from: now)
            guard now + pause < deadline else { return deadline - start }
            now = now + pause
            pace.recordBytes(bytes, at: now)
        }
        return now - start
    }

    private var atContent: ClientTimeoutTracker {
        var pace = ClientTimeoutTracker()
        pace.beginContent()
        return pace
    }

    @Test("terabytes of content that is only discarded do not overflow the time that a client has earned")
    func endlessContent() {
        var pace = atContent
        pace.recordBytes(10 << 40, at: start)
        #expect(pace.beginWait(from: start) == start + ClientTimeoutTracker.dataBlockTimeout)
    }

    @Test("a command has five minutes as a whole, however it trickles in (RFC 5321 §4.5.3.2.7)")
    func command() {
        #expect(timeout(ClientTimeoutTracker(), bytes: 0, every: .days(2)) == .minutes(5))
        #expect(timeout(ClientTimeoutTracker(), bytes: 1, every: .seconds(7)) == .minutes(5))
    }

    @Test("each piece of content has three minutes (RFC 5321 §4.5.3.2.5), but trickles gain next to nothing")
    func content() {
        #expect(timeout(atContent, bytes: 0, every: .days(2)) == .minutes(3))
        #expect(timeout(atContent, bytes: 1, every: .seconds(20)) < .seconds(181))
        #expect(timeout(atContent, bytes: 1460, every: .seconds(2)) >= .days(1), "a modem of 1990 is fast enough")
    }

    @Test("the time in which we did not read is not the client's")
    func ownTime() {
        var pace = atContent
        for minute in 0..<60 {
            let now = start + .minutes(Int64(minute))
            #expect(pace.beginWait(from: now) - now > .seconds(100))
            pace.recordBytes(1, at: now + .seconds(1))
        }
    }

    @Test("when places run out, ten seconds are enough for those who only sit there")
    func crowd() {
        var pace = ClientTimeoutTracker()
        _ = pace.beginWait(from: start)
        #expect(!pace.exceedsOverloadTimeout(at: start + .seconds(10)))
        #expect(pace.exceedsOverloadTimeout(at: start + .seconds(11)))
        pace.recordBytes(5, at: start + .seconds(12))
        #expect(!pace.exceedsOverloadTimeout(at: start + .seconds(60)), "it is not waited for")
    }

    @Test("slips cost nothing, then each error twice as long as the one before")
    func tarpit() {
        let delays = (0...9).map { Tarpit.delay(errors: $0, longest: .seconds(10)).inSeconds }
        #expect(delays == [0, 0, 0, 0, 1, 2, 4, 8, 10, 10])
        #expect(Tarpit.delay(errors: 500, longest: .zero) == .zero)
    }
}

@Suite("What a client is counted by", .timeLimited)
struct GuestTests {
    @Test(
        "an IPv4 address, or the /64 of an IPv6 address",
        arguments: [
            ("192.0.2.1", "192.0.2.1"), ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
            ("2001:db8:1:2::1", "2001:db8:1:2::/64"), ("::1", "::/64"), ("fe80::1%1", "fe80::/64"),
        ])
    func network(_ address: String, _ network: String) throws {
        #expect(try #require(IPAddress(address)).rateLimitKey == network)
    }
}
