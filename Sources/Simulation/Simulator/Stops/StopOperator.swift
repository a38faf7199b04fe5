import Node
import Primitives

/// An operator who sets and ends stops, one action at a time, and tells the oracle what the answers promise.
final class StopOperator {
    private let cluster: StopCluster
    var oracle = StopOracle()
    /// The id of each message, by its number in the oracle.
    var messageIDs: [MessageID] = []

    private var simulation: Simulation { cluster.simulation }

    init(_ cluster: StopCluster) { self.cluster = cluster }

    // MARK: Stops on messages

    func hold(_ recipients: [PlainRecipient]) {
        for recipient in recipients { oracle.allow(.hold, on: recipient) }
        perform(on: recipients, { Command(.hold, $0, by: "operator") }) { [self] recipient, _, answer in
            if answer == .done, canBeHeld(recipient) { oracle.confirm(.hold, on: recipient) }
        }
    }

    func cancel(_ recipients: [PlainRecipient], isRestorable: Bool) {
        let stop: PlainStop = isRestorable ? .cancellation : .removal
        for recipient in recipients { oracle.allow(stop, on: recipient) }
        func command(_ id: MessageID) -> Command {
            var command = Command(.cancel, id, by: "operator")
            command.restorableFor = isRestorable ? .hours(24) : nil
            return command
        }
        perform(on: recipients, command) { [self] recipient, _, answer in
            // Also after "sent", no copy may be kept for resending.
            if [.done, .sent, .unanswered].contains(answer) { oracle.confirm(stop, on: recipient) }
        }
    }

    /// It ends no stop.
    func retry(_ recipients: [PlainRecipient]) {
        perform(on: recipients, { Command(.retry, $0, by: "operator") }) { _, _, _ in }
    }

    func release(_ recipients: [PlainRecipient], _ release: PlainRelease) {
        let areRulesKnown = forgetRemovedRules()
        for recipient in recipients { oracle.beginRelease(release, of: recipient) }
        perform(on: recipients, release.command) { [self] recipient, state, answer in
            oracle.endRelease(of: recipient)
            guard answer == .done || answer == .undecided else { return }
            if answer == .done {
                simulation.totals.stops.releases += 1
                let ended = endedStops(of: recipient, in: state, by: release, areRulesKnown: areRulesKnown)
                oracle.end(on: recipient, where: ended.contains)
            }
            oracle.doubt(on: recipient, where: release.ends)
        }
    }

    /// The stops that a confirmed release must have ended, for a recipient that `queue show` listed in this state.
    private func endedStops(
        of recipient: PlainRecipient, in state: String?, by release: PlainRelease, areRulesKnown: Bool
    )
        -> Set<PlainStop>
    {
        let confirmed = oracle.confirmedStops(of: recipient)
        return oracle.possibleStops(of: recipient).filter { stop in
            guard release.ends(stop) else { return false }
            guard stop != .cancellation else { return state == "cancelled" }
            guard state == "held" || state == "retrying" else { return false }
            guard case .rule(let rule) = stop else { return true }
            // A suspension that has spared queued mail may still hold its resend.
            return areRulesKnown && (rule.coversQueuedMail || confirmed.contains(stop) || !oracle.isInForce(rule))
        }
    }

    /// A hold covers neither a cancelled recipient nor the kept copy of a delivered one.
    private func canBeHeld(_ recipient: PlainRecipient) -> Bool {
        oracle.possibleStops(of: recipient).isDisjoint(with: [.cancellation, .removal])
            && tracked(recipient)?.deliveries.isEmpty == true
    }

    func tracked(_ recipient: PlainRecipient) -> TrackedMessage.Recipient? {
        simulation.oracle.messages[messageIDs[recipient.message]]?.recipients[recipient.position]
    }

    /// Issues one command for each message. `answered` also gets the recipient's state before the command.
    private func perform(
        on recipients: [PlainRecipient], _ command: (MessageID) -> Command,
        answered: @escaping (PlainRecipient, _ state: String?, CommandAnswer) -> Void
    ) {
        let byMessage = Dictionary(grouping: recipients, by: \.message).sorted { $0.key < $1.key }
        cluster.perform(
            byMessage.map { number, selected in
                let id = messageIDs[number]
                var command = command(id)
                if selected.count != simulation.oracle.messages[id]?.recipients.count {
                    command.recipients = Set(selected.map(\.position))
                }
                let states = simulation.status(of: id)?.recipients.map(\.state)
                return (command, { answer in for one in selected { answered(one, states?[one.position], answer) } })
            })
    }

    // MARK: Rules and opt-outs

    func add(_ rule: PlainRule) {
        forgetRemovedRules()
        guard !oracle.rules.contains(rule) else { return }
        oracle.beginAdding(rule)
        cluster.add(rule)
        oracle.confirm(rule)
    }

    /// `release --to-domain` and `reputation release`. The second pass is for mail that the rule has held meanwhile.
    func release(_ rule: PlainRule) {
        release(recipients(under: rule), .ofRule(rule))
        remove(rule)
        release(recipients(under: rule), .ofRule(rule))
    }

    /// Ends the rule, and leaves its mail with a hold of its own.
    func resume(_ rule: PlainRule) {
        let (covered, areRulesKnown) = (recipients(under: rule), cluster.haveAllNodesSameRules)
        for recipient in covered { oracle.allow(.hold, on: recipient) }
        func command(_ id: MessageID) -> Command {
            var command = Command(.hold, id, by: "operator")
            command.replacedHolds = .rules([rule.subject])
            return command
        }
        perform(on: covered, command) { [self] recipient, state, answer in
            guard answer == .done, state == "held", areRulesKnown, canBeHeld(recipient),
                oracle.confirmedStops(of: recipient).contains(.rule(rule))
            else { return }
            oracle.confirm(.hold, on: recipient)
        }
        remove(rule)
    }

    func add(_ optOut: PlainOptOut) {
        oracle.beginAdding(optOut)
        cluster.add(optOut)
        oracle.confirm(optOut)
    }

    private func remove(_ rule: PlainRule) {
        oracle.beginRemoving(rule)
        cluster.remove(rule)
    }

    private func recipients(under rule: PlainRule) -> [PlainRecipient] {
        oracle.recipients.filter { oracle.possibleStops(of: $0).contains(.rule(rule)) }
    }

    /// Returns false, and does nothing, while a node may have other rules than the confirmed ones.
    @discardableResult
    private func forgetRemovedRules() -> Bool {
        guard cluster.haveAllNodesSameRules else { return false }
        oracle.forgetRemovedRules()
        return true
    }
}
