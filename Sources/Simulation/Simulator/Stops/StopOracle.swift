/// The stops of each recipient, according to what operators were told.
///
/// A *confirmed* stop forbids a transaction. A *possible* one neither forbids it nor demands a delivery: its command has no answer
/// yet, or never got one.
struct StopOracle {
    private(set) var recipients: [PlainRecipient] = []
    /// The rules that some node may have.
    private(set) var rules: [PlainRule] = []
    private var optOuts: [PlainOptOut] = []
    /// The rules and opt-outs whose writing was confirmed, and whose removal has not begun.
    private var inForce: Set<PlainStop> = []
    private var confirmed: [PlainRecipient: Set<PlainStop>] = [:]
    /// Includes the confirmed stops.
    private var possible: [PlainRecipient: Set<PlainStop>] = [:]
    /// The releases that wait for their answers.
    private var releases: [PlainRecipient: PlainRelease] = [:]

    func confirmedStops(of recipient: PlainRecipient) -> Set<PlainStop> {
        confirmed[recipient, default: []].filter { releases[recipient]?.ends($0) != true }
    }

    func possibleStops(of recipient: PlainRecipient) -> Set<PlainStop> { possible[recipient, default: []] }

    func isInForce(_ rule: PlainRule) -> Bool { inForce.contains(.rule(rule)) }

    // MARK: Stops on one recipient

    mutating func add(_ recipient: PlainRecipient) {
        recipients.append(recipient)
        let stops =
            rules.filter { $0.covers(recipient) }.map(PlainStop.rule)
            + optOuts.filter { $0.covers(recipient) }.map(PlainStop.optOut)
        possible[recipient] = Set(stops)
        confirmed[recipient] = inForce.intersection(stops)
    }

    mutating func allow(_ stop: PlainStop, on recipient: PlainRecipient) {
        possible[recipient, default: []].insert(stop)
    }

    mutating func confirm(_ stop: PlainStop, on recipient: PlainRecipient) {
        allow(stop, on: recipient)
        confirmed[recipient, default: []].insert(stop)
    }

    /// Makes confirmed stops merely possible.
    mutating func doubt(on recipient: PlainRecipient, where isMeant: (PlainStop) -> Bool) {
        confirmed[recipient] = confirmed[recipient]?.filter { !isMeant($0) }
    }

    mutating func end(on recipient: PlainRecipient, where isMeant: (PlainStop) -> Bool) {
        doubt(on: recipient, where: isMeant)
        possible[recipient] = possible[recipient]?.filter { !isMeant($0) }
    }

    mutating func beginRelease(_ release: PlainRelease, of recipient: PlainRecipient) { releases[recipient] = release }
    mutating func endRelease(of recipient: PlainRecipient) { releases[recipient] = nil }

    // MARK: Rules and opt-outs

    mutating func beginAdding(_ rule: PlainRule) {
        rules.append(rule)
        for recipient in recipients where rule.covers(recipient) { allow(.rule(rule), on: recipient) }
    }

    mutating func confirm(_ rule: PlainRule) {
        inForce.insert(.rule(rule))
        guard rule.coversQueuedMail else { return }
        for recipient in recipients where rule.covers(recipient) { confirm(.rule(rule), on: recipient) }
    }

    /// What the rule has held stays possibly stopped until it is released.
    mutating func beginRemoving(_ rule: PlainRule) {
        inForce.remove(.rule(rule))
        for recipient in recipients { doubt(on: recipient) { $0 == .rule(rule) } }
    }

    /// Call it when every node has seen the removal of the rules that are not in force.
    mutating func forgetRemovedRules() { rules = rules.filter(isInForce) }

    mutating func beginAdding(_ optOut: PlainOptOut) {
        optOuts.append(optOut)
        for recipient in recipients where optOut.covers(recipient) { allow(.optOut(optOut), on: recipient) }
    }

    mutating func confirm(_ optOut: PlainOptOut) {
        inForce.insert(.optOut(optOut))
        for recipient in recipients where optOut.covers(recipient) { confirm(.optOut(optOut), on: recipient) }
    }
}
