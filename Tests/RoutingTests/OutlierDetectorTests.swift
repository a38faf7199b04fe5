import Primitives
import Routing
import TestSupport
import Testing

@Suite("Outlier detection", .timeLimited)
struct OutlierDetectorTests {
    private typealias Scope = OutlierDetector.Scope
    private let start = Instant(nanoseconds: 1_000_000_000_000)
    private let mail = Scope(sender: 1, destination: 1)

    @Test("the narrowest scope that explains the failures is ejected", arguments: [1, 5], [1, 5])
    func scope(senders: UInt64, destinations: UInt64) {
        var detector = OutlierDetector()
        let found = (UInt64(0)..<5).map {
            detector.recordFailure(
                in: Scope(sender: $0 % senders + 1, destination: $0 % destinations + 1).enclosingScopes, at: start)
        }
        let expected = Scope(sender: senders == 1 ? 1 : 0, destination: destinations == 1 ? 1 : 0)
        #expect(found == [nil, nil, nil, nil, expected])
    }

    @Test("at 1,000 messages a second, 5 % failures eject nothing, and an outage after them is found within a second")
    func highVolume() {
        var (detector, random, now) = (OutlierDetector(), SeededRandom(seed: 1), start)
        var ejections = 0
        for _ in 0..<100_000 {
            now = now + .milliseconds(1)
            if random.chance(0.05) {
                if detector.recordFailure(in: mail.enclosingScopes, at: now) != nil { ejections += 1 }
            } else {
                detector.recordSuccess(mail, at: now)
            }
        }
        #expect(ejections == 0)
        let isFound = (1...1000).contains {
            detector.recordFailure(in: mail.enclosingScopes, at: now + .milliseconds(1) * $0) != nil
        }
        #expect(isFound)
    }

    @Test("periods double while the upstream keeps failing, and its share returns gradually")
    func periods() {
        var (detector, now) = (OutlierDetector(), start)
        var periods: [Duration] = []
        for _ in 0..<6 {
            let period = detector.eject(.all, label: "all mail", at: now)
            periods.append(period)
            #expect(detector.trafficFraction(of: mail, at: now) == 0)
            now = now + period
            #expect(
                detector.trafficFraction(of: mail, at: now) == 0.1
                    && detector.trafficFraction(of: mail, at: now + .seconds(30)) == 1)
            #expect(detector.recordFailure(in: mail.enclosingScopes, at: now) == .all)
        }
        #expect(periods == [30, 60, 120, 240, 300, 300].map { Duration.seconds($0) })
    }

    @Test("a peer's failures count, unless this node's own mail gets through", arguments: [false, true])
    func pooling(getsThrough: Bool) throws {
        var (peer, own) = (OutlierDetector(), OutlierDetector())
        for minute in 0..<4 { _ = peer.recordFailure(in: mail.enclosingScopes, at: start + .minutes(1) * minute) }
        let now = start + .minutes(5)
        let published = peer.publish(at: now)
        if getsThrough {
            _ = own.recordFailure(in: mail.enclosingScopes, at: now)
            own.recordSuccess(mail, at: now)
        }
        own.applyGossip(from: "b", value: try #require(published) + [1, 2, 3], at: now)
        #expect(own.recordFailure(in: mail.enclosingScopes, at: now) == (getsThrough ? nil : mail))
    }
}
