import Primitives
import SMTP

/// Checks Baton's results in a `World` against the plain relay's, with the exceptions of `ops/docs/concepts/guarantees.md`. It
/// knows what the servers did and why, and nothing of what Baton made of it.
struct WorldComparison {
    struct Outcome {
        let id: MessageID
        let deliveredAt: Duration?
        let isBounced: Bool
        let isHeld: Bool
    }

    static let tolerance = Duration.seconds(60)

    let world: World
    let plain: PlainRelay
    let hits: [WorldServers.Hit]
    let hitsByMail: [Int?: [WorldServers.Hit]]
    let hitsByTrouble: [Int: [WorldServers.Hit]]
    let outcomes: [PlainRelay.Addressee: Outcome]

    init(_ plain: PlainRelay, _ servers: WorldServers, _ outcomes: [PlainRelay.Addressee: Outcome]) {
        self.plain = plain
        self.outcomes = outcomes
        world = servers.world
        hits = servers.hits
        hitsByMail = Dictionary(grouping: hits, by: \.step.mailNumber)
        hitsByTrouble = Dictionary(grouping: hits, by: \.troubleNumber)
    }

    /// Returns the first violation.
    func check(countingIn totals: inout WorldStatistics) -> String? {
        var violations = checkAttempts(&totals)
        for (number, mail) in world.mail.enumerated() {
            for recipient in mail.recipients {
                let addressee = PlainRelay.Addressee(mailNumber: number, recipient: recipient)
                guard let reference = plain.deliveries[addressee], let outcome = outcomes[addressee] else { continue }
                totals.count("recipients that the plain relay delivered")
                if let time = outcome.deliveredAt, !reference.isFirstTry || time <= reference.at + Self.tolerance {
                    continue
                }
                if let exception = exception(for: addressee, outcome, reference) {
                    totals.count("of these, excepted for \(exception)")
                    continue
                }
                let fate = outcome.deliveredAt.map { "takes \(($0 - mail.at).shortDescription)" } ?? "is not delivered"
                violations.append(
                    "\(outcome.id.abbreviation) from \(mail.sender ?? "") to \(recipient) at \(mail.at.shortDescription) "
                        + "\(fate); the plain relay takes \((reference.at - mail.at).shortDescription)")
            }
        }
        return violations.first.map { violations.count > 1 ? "\($0) (and \(violations.count - 1) more)" : $0 }
    }

    func trouble(of hit: WorldServers.Hit) -> Trouble { world.troubles[hit.troubleNumber] }
    func wording(of hit: WorldServers.Hit) -> Wording? { trouble(of: hit).wording }
}

/// What the comparisons of many worlds have counted.
struct WorldStatistics: Sendable {
    private var counts: [String: Int] = [:]

    var lines: [String] { counts.sorted { $0.key > $1.key }.map { "worlds: \($0.key): \($0.value)" } }

    mutating func count(_ name: String, _ amount: Int = 1) { counts[name, default: 0] += amount }
    mutating func add(_ other: WorldStatistics) { counts.merge(other.counts, uniquingKeysWith: +) }
}
