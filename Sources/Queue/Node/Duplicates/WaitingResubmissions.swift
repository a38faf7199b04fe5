internal import Journal
internal import Primitives

/// A possible resubmission that waits until it is known whether the original was committed.
struct RepeatedSubmission: Sendable {
    let ticket: Ticket
    let submission: Submission
    let fingerprint: MessageFingerprint
    let deadline: Instant
}

/// The submissions that wait to learn whether their originals were committed.
struct WaitingResubmissions: Sendable {
    /// How long a resubmission waits for the original's journal to get an owner. It is then accepted as new, because a
    /// duplicate is better than a lost message.
    private static let repeatTimeout = Duration.seconds(10)
    /// Thousands of submissions may wait, so they are not reviewed after every event.
    private static let reviewInterval = Duration.milliseconds(5)

    private var waiting: [RepeatedSubmission] = []
    private var nextReview: Instant

    init(at now: Instant) { nextReview = now }

    var nextDeadline: Instant? { waiting.isEmpty ? nil : nextReview }

    mutating func add(_ ticket: Ticket, _ submission: Submission, _ fingerprint: MessageFingerprint, at now: Instant) {
        waiting.append(
            RepeatedSubmission(
                ticket: ticket, submission: submission, fingerprint: fingerprint, deadline: now + Self.repeatTimeout))
    }

    /// Returns false if no review is due.
    mutating func beginReview(at now: Instant) -> Bool {
        guard !waiting.isEmpty, now >= nextReview else { return false }
        nextReview = now + Self.reviewInterval
        return true
    }

    mutating func takeAll() -> [RepeatedSubmission] { exchange(&waiting, with: []) }
    mutating func putBack(_ repeated: RepeatedSubmission) { waiting.append(repeated) }
}
