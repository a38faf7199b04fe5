internal import Cluster
package import Primitives

/// The queue's counts, of one node or summed over several. The property names are JSON keys of `status`.
package struct QueueStatus: Codable, Hashable, Sendable {
    /// The oldest message that is neither scheduled nor cancelled, and why it is still queued.
    package struct Oldest: Codable, Hashable, Sendable {
        package var id: String
        package var ageSeconds: Double
        package var tries: Int
        package var to: String
        package var lastReply: String
    }

    package var messages = 0
    package var bytes: UInt64 = 0
    package var due = 0
    package var sending = 0
    package var retrying = 0
    package var waitingForUpstream = 0
    package var held = 0
    /// The messages that wait for the send time that their sender chose.
    package var scheduled = 0
    /// The cancelled messages that can be restored, which `messages` excludes.
    package var cancelled = 0
    package var uncertain = 0
    /// The delivered messages that are kept until an upstream confirms them, and their size. Nil if there are none.
    package var kept: Int?
    package var keptBytes: UInt64?
    /// For each upstream, the kept messages that it accepted while it was silent.
    package var overdue: [String: Int]?
    /// The longest time that any message has been overdue.
    package var oldestDueSeconds: Double?
    package var oldest: Oldest?

    /// Adds another node's counts.
    package mutating func add(_ other: QueueStatus) {
        messages += other.messages
        bytes += other.bytes
        due += other.due
        sending += other.sending
        retrying += other.retrying
        waitingForUpstream += other.waitingForUpstream
        held += other.held
        scheduled += other.scheduled
        cancelled += other.cancelled
        uncertain += other.uncertain
        if let count = other.kept { addKept(count, bytes: other.keptBytes ?? 0, overdue: other.overdue ?? [:]) }
        oldestDueSeconds = [oldestDueSeconds, other.oldestDueSeconds].compactMap { $0 }.max()
        if other.oldest?.ageSeconds ?? -1 > oldest?.ageSeconds ?? -1 { oldest = other.oldest }
    }

    fileprivate mutating func addKept(_ count: Int, bytes: UInt64, overdue more: [String: Int]) {
        (kept, keptBytes) = ((kept ?? 0) + count, (keptBytes ?? 0) + bytes)
        if !more.isEmpty { overdue = more.merging(overdue ?? [:], uniquingKeysWith: +) }
    }

    /// Subtracts messages that another node counts too. Their states are unknown, so they are subtracted from `due` first, which is
    /// the most likely state.
    package mutating func subtractDoubleCounted(_ count: Int) {
        messages -= min(count, messages)
        var rest = count
        for part in [\QueueStatus.due, \.retrying, \.waitingForUpstream, \.held] {
            let less = min(rest, self[keyPath: part])
            self[keyPath: part] -= less
            rest -= less
        }
    }

    fileprivate mutating func add(_ message: borrowing Message, in state: MessageStatus.State, at now: Now) {
        messages += 1
        bytes += message.size
        if message.isPossibleDuplicate { uncertain += 1 }
        switch state {
        case .due: due += 1
        case .sending: sending += 1
        case .retrying: retrying += 1
        case .waitingForUpstream: waitingForUpstream += 1
        case .held: held += 1
        case .scheduled: scheduled += 1
        case .cancelled, .unconfirmed: break
        }
        if let at = message.nextDue, at <= now.instant {
            oldestDueSeconds = max(oldestDueSeconds ?? 0, (now.instant - at).inSeconds)
        }
    }
}

/// A count of the queue in progress. A long queue is counted over several turns of the event loop.
package struct IncrementalQueueCount: Sendable {
    package fileprivate(set) var status = QueueStatus()
    fileprivate(set) var overdue = OverdueMail()
    fileprivate(set) var stormMail = StormMail()
    fileprivate var oldest: MessageID?
    fileprivate var nextSlot = 0

    package init() {}
}

extension Node {
    func countQueue(at now: Now) -> IncrementalQueueCount {
        var whole = IncrementalQueueCount()
        _ = advanceQueueCount(&whole, most: .max, at: now)
        return whole
    }

    /// Counts the next `most` slots, and returns true when the count is complete. A queue of up to `most` messages
    /// takes one call.
    package func advanceQueueCount(_ count: inout IncrementalQueueCount, most: Int, at now: Now) -> Bool {
        let end = queue.count <= most ? queue.slotCount : min(queue.slotCount, count.nextSlot + most)
        let listed = journals.journalsReportedHere(at: now, cluster)
        var status = count.status
        var overdue = count.overdue
        var stormMail = count.stormMail
        var survey = OverdueClassifier(of: self, listed: listed, at: now)
        var cancelled = status.cancelled
        var oldest: (id: MessageID, key: MessageKey)?
        queue.forEach(in: count.nextSlot..<end) { key, message in
            if message.keptRecipientCount > 0, listed.contains(message.journal) {
                let overdue = Dictionary(uniqueKeysWithValues: router.overdueUpstreams(of: message).map { ($0, 1) })
                status.addKept(1, bytes: message.size, overdue: overdue)
            }
            // Only a client's submission waits for its commit. A bounce or a salvaged message replaces one that counted.
            let isQueued = message.isCommitted || message.submissionTicket == nil
            guard message.unfinishedRecipientCount > 0, isQueued, listed.contains(message.journal) else { return }
            guard !message.isCancelled else {
                cancelled += 1
                return
            }
            survey.count(message, of: self, into: &overdue)
            if message.attempts > 0 { stormMail.add(message) }
            let state = queue.state(of: message, jobs, at: now)
            status.add(message, in: state, at: now)
            if state != .scheduled, oldest.map({ message.id < $0.id }) ?? true { oldest = (message.id, key) }
        }
        status.cancelled = cancelled
        count.overdue = overdue
        count.stormMail = stormMail
        if let oldest, count.oldest.map({ oldest.id < $0 }) ?? true {
            count.oldest = oldest.id
            status.oldest = QueueStatus.Oldest(queue[oldest.key], at: now)
        }
        (count.status, count.nextSlot) = (status, end)
        return end == queue.slotCount
    }
}

extension QueueStatus.Oldest {
    fileprivate init(_ message: borrowing Message, at now: Now) {
        // The recipient with the most tries best explains the message's age.
        let stuck = message.recipients.max { $0.tries < $1.tries }
        id = message.id.description
        ageSeconds = (now.wall - message.accepted).inSeconds
        tries = stuck.map { Int($0.tries) } ?? 0
        to = stuck?.address.description ?? ""
        lastReply = stuck?.lastReply ?? ""
    }
}
