package import Primitives

/// Delivery outcomes that a former owner learned after it lost the journal (`protocol.md`, 'Delivering').
///
/// Every replica keeps late outcomes in memory until an owner's outcome replaces them. An owner that has not attempted to deliver
/// the message in its own epoch commits the late outcome as its own.
package struct LateOutcomes: Sendable {
    /// The limit for all journals together. Further outcomes are dropped, and their messages remain uncertain.
    static let maximumCount = 100_000

    private struct OutcomeKey: Hashable, Sendable {
        var message: MessageID
        var recipient: UInt32
    }

    private var outcomesByJournal: [JournalID: [OutcomeKey: LateOutcome]] = [:]
    package private(set) var count = 0

    /// Stores an outcome. Returns false if the table is full, or has one for this recipient from the same or a higher
    /// epoch.
    @discardableResult
    package mutating func keep(_ outcome: LateOutcome) -> Bool {
        let place = OutcomeKey(message: outcome.message, recipient: outcome.recipient)
        if let known = outcomesByJournal[outcome.journal]?[place] {
            guard outcome.epoch > known.epoch else { return false }
        } else {
            guard count < LateOutcomes.maximumCount else { return false }
            count += 1
        }
        outcomesByJournal[outcome.journal, default: [:]][place] = outcome
        return true
    }

    /// The recipient's late outcome from an epoch before `epoch`. Use it only if this owner has not attempted delivery itself.
    package func usableOutcome(
        for message: MessageID, recipient: UInt32, in journal: JournalID, ownerEpoch epoch: UInt64
    ) -> LateOutcome? {
        guard let found = outcomesByJournal[journal]?[OutcomeKey(message: message, recipient: recipient)],
            found.epoch < epoch
        else { return nil }
        return found
    }

    /// Discards a late outcome that an outcome frame of `epoch` supersedes. A frame of the same or an earlier epoch, as
    /// seen when a journal is rescanned, belongs to an earlier attempt and supersedes nothing.
    package mutating func drop(_ message: MessageID, recipient: UInt32, in journal: JournalID, before epoch: UInt64) {
        let place = OutcomeKey(message: message, recipient: recipient)
        guard let known = outcomesByJournal[journal]?[place], known.epoch < epoch else { return }
        outcomesByJournal[journal]?[place] = nil
        count -= 1
    }

    package mutating func drop(_ journal: JournalID) {
        count -= outcomesByJournal.removeValue(forKey: journal)?.count ?? 0
    }
}
