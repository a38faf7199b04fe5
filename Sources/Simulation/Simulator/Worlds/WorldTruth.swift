import Primitives
import SMTP

/// What has become of a `World`'s mail at one moment. It knows the servers and the mailboxes, and none of Baton's classes.
struct WorldTruth {
    /// A message that a client has submitted.
    struct Submitted {
        let number: Int
        let mail: World.Mail
        let recipients: [TrackedMessage.Recipient]
    }

    /// The last several messages of the cluster or of one sender have failed.
    struct Outage {
        let description: String
        /// Whether no reply could be taken for the recipient's or the content's fault.
        let isUnmistakable: Bool
        /// Whether a rule has held them all before any attempt.
        let isHeldByRule: Bool
    }

    private static let severalMessages = 5
    private static let longestNormalWait = Duration.seconds(20)
    private static let lag = Simulation.maximumStatusLag

    private let world: World
    private let hits: [WorldServers.Hit]
    private let submitted: [Submitted]
    private let isAnyMailHeld: Bool
    private let start: Instant
    private let now: Duration

    init(_ running: RunningWorld, _ submitted: [Submitted], isAnyMailHeld: Bool, at now: Instant) {
        world = running.servers.world
        hits = running.servers.hits
        start = running.start
        self.submitted = submitted
        self.isAnyMailHeld = isAnyMailHeld
        self.now = now - running.start
    }

    // MARK: Outages

    var outage: Outage? {
        let bySender = Dictionary(grouping: submitted) { $0.mail.sender ?? "" }.sorted { $0.key < $1.key }
        return outage(of: submitted, "the cluster") ?? bySender.lazy.compactMap { outage(of: $1, $0) }.first
    }

    private func outage(of messages: [Submitted], _ whose: String) -> Outage? {
        let lastDelivery = messages.compactMap(lastDelivery).max() ?? .seconds(-1)
        // A delivery counts when its outcome is committed. The nodes order events by age, on clocks whose rates differ.
        let margin = Duration.seconds(1) + (world.nodeCount > 1 ? (now - lastDelivery) / 10 : .zero)
        let failed = messages.filter {
            $0.mail.at > lastDelivery + margin && now - $0.mail.at >= Self.lag && isDeliverable($0.mail)
        }
        let numbers = Set(failed.map(\.number))
        let causes = hits.filter { !trouble(of: $0).isNoise && $0.step.at > lastDelivery - .minutes(15) }
        let wordings = causes.compactMap { trouble(of: $0).wording }
        // Nobody can tell a server that calls its trouble greylisting from one that greylists.
        guard numbers.count >= Self.severalMessages, !wordings.contains(where: { $0.hasLabel("greylisted") }) else {
            return nil
        }
        let everHit = hits.filter { !trouble(of: $0).isNoise }.compactMap { trouble(of: $0).wording }
        return Outage(
            description: "the last \(numbers.count) messages of \(whose) have failed",
            isUnmistakable: world.setup != .direct && everHit.allSatisfy { !$0.mayBeNoise },
            isHeldByRule: failed.allSatisfy { $0.recipients.allSatisfy(\.isHeld) }
                && !hits.contains { $0.step.mailNumber.map(numbers.contains) == true })
    }

    /// Whether a working setup delivers it at once to all its recipients.
    private func isDeliverable(_ mail: World.Mail) -> Bool {
        mail.recipients.allSatisfy { isDeliverable(mail, to: $0) }
    }

    private func isDeliverable(_ mail: World.Mail, to recipient: String) -> Bool {
        !world.troubles.contains {
            $0.isNoise && $0.covers(sender: mail.sender, recipients: [recipient], isSpam: mail.isSpam)
        }
    }

    // MARK: Ordinary times

    /// Whether all is well, apart from noise that its replies identify.
    var isOrdinary: Bool {
        let troubled = hits.filter { !trouble(of: $0).isNoise || !isIdentified($0) }
        guard troubled.last.map({ now - $0.step.at >= Self.lag }) ?? true else { return false }
        let hasLastingTrouble = troubled.contains { trouble(of: $0).period.contains(now) && !trouble(of: $0).isNoise }
        guard !hasLastingTrouble, !isAnyMailHeld else { return false }
        let lastDeliveries = Dictionary(grouping: submitted, by: \.mail.sender).mapValues {
            $0.compactMap(lastDelivery).max() ?? .seconds(-1)
        }
        // The first deliveries show the repair.
        if let last = troubled.last, lastDeliveries.values.allSatisfy({ $0 < last.step.at }) { return false }
        let lastHits = Dictionary(troubled.map { ($0.step.mailNumber, $0.step.at) }) { $1 }
        let troubledDomains = Set(troubled.flatMap(\.step.recipients).map(World.domain))
        return submitted.allSatisfy { message in
            let isRepaired = lastDeliveries[message.mail.sender] ?? .zero > lastHits[message.number] ?? message.mail.at
            return zip(message.mail.recipients, message.recipients).allSatisfy { address, recipient in

                if let time = recipient.deliveryCommittedAt.map({ $0 - start }) {
                    return time - message.mail.at < Self.longestNormalWait || now - time >= Self.lag
                        || lastHits[message.number] == nil && !isDeliverable(message.mail, to: address)
                }
                let isNoise = lastHits[message.number] == nil && !isDeliverable(message.mail, to: address)
                if recipient.finalState != nil { return isNoise || isRepaired }
                if isGreylistedAfterOutage(message.mail, to: address, troubled) { return false }
                // Such mail may wait untried, behind other mail for its domain.
                return isNoise && !troubledDomains.contains(World.domain(of: address))
                    || now - message.mail.at < Self.longestNormalWait
            }
        }
    }

    /// Such mail is late because of the outage, although the only reply that it has got is greylisting.
    private func isGreylistedAfterOutage(_ mail: World.Mail, to address: String, _ troubled: [WorldServers.Hit]) -> Bool
    {
        world.troubles.contains {
            $0.fittingLabel == "greylisted" && $0.covers(sender: mail.sender, recipients: [address], isSpam: false)
        } && troubled.contains { $0.step.stage.isBeforeMail && $0.step.at > mail.at }
    }

    /// A domain that takes no connections needs no reply to be identified.
    private func isIdentified(_ hit: WorldServers.Hit) -> Bool {
        let trouble = trouble(of: hit)
        return trouble.wording.map { $0.label == trouble.fittingLabel } ?? true
    }

    private func trouble(of hit: WorldServers.Hit) -> Trouble { world.troubles[hit.troubleNumber] }

    private func lastDelivery(of message: Submitted) -> Duration? {
        message.recipients.flatMap(\.deliveries).map { $0.at - start }.max()
    }
}
