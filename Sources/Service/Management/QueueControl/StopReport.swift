internal import Journal
internal import Node

/// What a release ends, and what stays stopped. The keys are stable.
package struct StopReport: Codable, Hashable, Sendable {
    /// Beyond this many different stops, those of one kind are counted together, without their authors and reasons.
    private static let maximumDetailedStops = 20

    package private(set) var ended: [StopAnswer] = []
    package private(set) var remaining: [StopAnswer] = []
    /// The number of messages with a stop in `remaining`.
    package private(set) var stoppedMessages = 0

    package init() {}

    /// Counts the stops of a message's selected recipients.
    mutating func add(_ message: MessageStatus, releasedBy scope: ReleaseScope) {
        var stops: [Stop] = []
        for position in message.matchingRecipientIndices ?? Array(message.recipients.indices) {
            for stop in message.recipients[position].stops where !stops.contains(stop) { stops.append(stop) }
        }
        for stop in stops {
            var answer = StopAnswer(stop, of: "ID")
            // Each restored message has a reason of its own.
            if case .hold(let hold) = stop, hold.cause == .uncertain { answer.reason = nil }
            if scope.ends(stop) {
                StopReport.count(answer, in: &ended)
            } else {
                StopReport.count(answer, in: &remaining)
            }
        }
        if !stops.allSatisfy(scope.ends) { stoppedMessages += 1 }
    }

    mutating func add(_ other: StopReport) {
        for stop in other.ended { StopReport.count(stop, in: &ended) }
        for stop in other.remaining { StopReport.count(stop, in: &remaining) }
        stoppedMessages += other.stoppedMessages
    }

    private static func count(_ stop: StopAnswer, in list: inout [StopAnswer]) {
        var stop = stop
        func place() -> Int? { list.firstIndex { ($0.text, $0.by, $0.reason) == (stop.text, stop.by, stop.reason) } }
        if list.count >= maximumDetailedStops, place() == nil { (stop.by, stop.reason) = (nil, nil) }
        let added = stop.messages ?? 1
        if let place = place() {
            list[place].messages = (list[place].messages ?? 0) + added
        } else {
            stop.messages = added
            list.append(stop)
        }
    }
}

extension QueueActionRequest {
    /// The stops that a release with this request ends.
    func releaseScope(filter: QueueFilter) -> ReleaseScope {
        if let rules { return .rules(rules) }
        if let cause { return .only(cause) }
        if filter.uncertainOnly { return .only(.uncertain) }
        return filter.ids.isEmpty && self.filter?.isEmpty == false ? .named(by: filter) : .everything
    }
}
