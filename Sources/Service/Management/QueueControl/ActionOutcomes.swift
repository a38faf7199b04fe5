internal import Node

/// Sums up the outcomes of an action over messages, pages, nodes and requests.
extension QueueActionAnswer {
    /// The most messages whose outcome is listed individually.
    private static let maximumListedOutcomes = 1000
    package static let doneOutcomes = ["done", "unanswered"]
    static let unknownOutcomes = ["undecided", "noAnswer"]
    private static let possiblyAppliedOutcomes = doneOutcomes + unknownOutcomes

    package init(_ asked: QueueActionRequest, matched: Int) {
        self.init(
            verb: asked.verb, dryRun: asked.dryRun ?? false, matched: matched, samples: [], outcomes: [:], messages: [],
            remaining: 0, silent: [])
    }

    var affectedIDs: [String] { affected ?? [] }

    mutating func recordOutcome(_ outcome: CommandAnswer, _ id: String) {
        recordOutcome(outcome.rawValue, id)
    }

    mutating func recordOutcome(_ outcome: String, _ id: String) {
        outcomes[outcome, default: 0] += 1
        if affected == nil { affected = [] }
        if QueueActionAnswer.possiblyAppliedOutcomes.contains(outcome) { affected?.append(id) }
        if messages.count < QueueActionAnswer.maximumListedOutcomes { messages.append(.init(id: id, outcome: outcome)) }
    }

    /// Adds the response about the messages that remained after this one.
    package mutating func append(following: QueueActionAnswer) {
        (matched, remaining) = (matched - remaining, 0)
        add(following)
    }

    package mutating func add(_ other: QueueActionAnswer) {
        if let reached = other.next { next = reached.merging(next ?? [:], uniquingKeysWith: max) }
        matched += other.matched
        remaining += other.remaining
        silent += other.silent.filter { !silent.contains($0) }
        samples = Array((samples + other.samples).sorted { $0.id < $1.id }.prefix(3))
        addOutcomes(of: other)
    }

    mutating func addOutcomes(of other: QueueActionAnswer) {
        if let more = other.affected {
            if affected == nil { affected = [] }
            affected?.append(contentsOf: more)
        }
        if let report = other.stops {
            if stops == nil { stops = StopReport() }
            stops?.add(report)
        }
        if let more = other.groups {
            if groups == nil { groups = more } else { groups?.add(more) }
        }
        notResent.addCount(other.notResent)
        unchecked.addCount(other.unchecked)
        for (outcome, count) in other.outcomes { outcomes[outcome, default: 0] += count }
        messages += other.messages.prefix(max(0, QueueActionAnswer.maximumListedOutcomes - messages.count))
    }
}
