import Primitives

/// Baton's results in a `World` beside the plain relay's. It knows what the servers did and why, and nothing of what Baton made of
/// it.
struct WorldComparison {
    struct Outcome {
        let id: MessageID
        let deliveredAt: Duration?
        let isBounced: Bool
        let isHeld: Bool
    }

    /// A recipient that the plain relay has delivered.
    struct Case {
        let addressee: PlainRelay.Addressee
        let mail: World.Mail
        let plainDeliveredAt: Duration
        let outcome: Outcome
    }

    let world: World
    let hits: [WorldServers.Hit]
    let plainHits: [WorldServers.Hit]
    /// In order of submission.
    let cases: [Case]

    init(_ plain: PlainRelay, _ servers: WorldServers, _ outcomes: [PlainRelay.Addressee: Outcome]) {
        world = servers.world
        hits = servers.hits
        plainHits = plain.servers.hits
        cases = world.mail.enumerated().flatMap { number, mail in
            mail.recipients.compactMap { recipient in
                let addressee = PlainRelay.Addressee(mailNumber: number, recipient: recipient)
                guard let time = plain.deliveries[addressee], let outcome = outcomes[addressee] else { return nil }
                return Case(addressee: addressee, mail: mail, plainDeliveredAt: time, outcome: outcome)
            }
        }
    }

    func trouble(of hit: WorldServers.Hit) -> Trouble { world.troubles[hit.troubleNumber] }
    func wording(of hit: WorldServers.Hit) -> Wording? { trouble(of: hit).wording }
}

extension WorldComparison.Case: CustomStringConvertible {
    var description: String {
        let fate = outcome.deliveredAt.map { "takes \(($0 - mail.at).shortDescription)" } ?? "is not delivered"
        return "\(outcome.id.abbreviation) from \(mail.sender ?? "") to \(addressee.recipient) at "
            + "\(mail.at.shortDescription) \(fate); the plain relay takes \((plainDeliveredAt - mail.at).shortDescription)"
    }
}
