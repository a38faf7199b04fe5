package import Primitives

/// Decides the steps by which a request starts a broadcast, so that no duplicate queues mail even if the request has lost its claim
/// on the list (`store.md`, 'Claims'). It does no I/O: the caller performs `step` and passes the outcome to `advance`.
package struct BroadcastLaunch<Failure: Error>: Sendable {
    /// Another broadcast to the same list, as this node's store describes it.
    package struct OtherBroadcast: Sendable {
        package let id: JournalID
        let status: BroadcastStatus
        /// The request's error if this broadcast turns out to have queued mail.
        let conflictError: Failure

        package init(_ id: JournalID, _ status: BroadcastStatus, conflictError: Failure) {
            self.id = id
            self.status = status
            self.conflictError = conflictError
        }
    }

    package enum Step: Sendable {
        /// Pass a read barrier.
        case catchUpStore
        /// The outcome is `foundBroadcasts`, with the list's unfinished broadcasts.
        case listUnfinished
        /// Write the broadcast's cancellation to a majority.
        case cancelAbandoned(JournalID), confirmCancellation(JournalID)
        /// The outcome is `status`.
        case readStatus(of: OtherBroadcast, after: Duration, attempt: Int)
        /// Fail if the request is a duplicate.
        case checkForDuplicate
        /// Write the new broadcast to a majority.
        case storeBroadcast
        /// Fail if the stored broadcast is a duplicate. Otherwise the outcome is `foundBroadcasts`, with the cancelled
        /// broadcasts that it would repeat if they had queued mail.
        case recheckForDuplicate
        case openJournal, setStarted, cancelOwnBroadcast
    }

    package enum Outcome: Sendable {
        case done
        case foundBroadcasts([OtherBroadcast])
        case status(BroadcastStatus?)
        /// No majority has confirmed a write, which may still take effect.
        case unconfirmed(Failure)
        case failed(Failure)
    }

    /// A cancelled broadcast gets 5 s to publish its final count.
    private static var maximumStatusReads: Int { 50 }
    private static var statusReadInterval: Duration { .milliseconds(100) }

    private var remainingSteps: [Step]
    private var isStored = false
    package private(set) var failure: Failure?

    package init(isDryRun: Bool) {
        // Catch up, so that the duplicate check sees any broadcast that the previous holder of the claim started.
        remainingSteps = [.catchUpStore]
        if !isDryRun { remainingSteps.append(.listUnfinished) }
        remainingSteps.append(.checkForDuplicate)
        // A paused node can lose its claim. If two nodes have each stored a broadcast, at least one's
        // `recheckForDuplicate` sees the other's.
        if !isDryRun {
            remainingSteps += [.storeBroadcast, .catchUpStore, .recheckForDuplicate, .openJournal, .setStarted]
        }
    }

    /// Nil once the request has ended, with or without a `failure`.
    package var step: Step? { remainingSteps.first }

    package mutating func advance(_ outcome: Outcome) {
        switch (remainingSteps.removeFirst(), outcome) {
        case (.setStarted, _):
            // The flag keeps the next request from cancelling the broadcast. If this write fails, the journal's owner sets it.
            break
        case (.cancelOwnBroadcast, .failed(let error)): failure = error
        case (.cancelOwnBroadcast, _):
            // The cancellation replicates later if there is no majority now.
            break
        case (.storeBroadcast, .done): isStored = true
        case (.storeBroadcast, .unconfirmed(let error)):
            isStored = true
            fail(error)
        case (_, .failed(let error)), (_, .unconfirmed(let error)): fail(error)
        case (.listUnfinished, .foundBroadcasts(let others)):
            // Their nodes died while starting them, and a retry must not be rejected as their duplicate.
            let abandoned = others.filter { !$0.status.isStarted && !$0.status.isCancelled }
            remainingSteps =
                abandoned.flatMap { [.cancelAbandoned($0.id)] + verificationSteps(of: $0) } + remainingSteps
        case (.recheckForDuplicate, .foundBroadcasts(let others)):
            // The published count lags behind the journal, and the owner may not know of the cancellation yet.
            let unfinished = others.filter { $0.status.finalMessageCount == nil }
            remainingSteps =
                unfinished.flatMap { [.confirmCancellation($0.id)] + verificationSteps(of: $0) } + remainingSteps
        case (.readStatus(let other, _, let attempt), .status(let status)):
            guard let status, status.isStarted, status.finalMessageCount != 0 else { return }
            guard status.finalMessageCount == nil, attempt < Self.maximumStatusReads else {
                return fail(other.conflictError)
            }
            remainingSteps.insert(.readStatus(of: other, after: Self.statusReadInterval, attempt: attempt + 1), at: 0)
        case (_, .done): break
        case (let step, _): preconditionFailure("\(outcome) is no outcome of \(step)")
        }
    }

    /// The steps that verify that a cancelled broadcast has queued no mail, and never will. See `BroadcastStartStep`.
    private func verificationSteps(of other: OtherBroadcast) -> [Step] {
        [.catchUpStore, .readStatus(of: other, after: .zero, attempt: 1)]
    }

    private mutating func fail(_ error: Failure) {
        failure = error
        remainingSteps = isStored ? [.cancelOwnBroadcast] : []
    }
}

package struct BroadcastStatus: Sendable {
    let isStarted: Bool
    let isCancelled: Bool
    /// The number of messages that the broadcast has queued; nil until it is finished.
    let finalMessageCount: Int?

    package init(isStarted: Bool, isCancelled: Bool, finalMessageCount: Int?) {
        self.isStarted = isStarted
        self.isCancelled = isCancelled
        self.finalMessageCount = finalMessageCount
    }
}

/// What the owner of a broadcast's journal has to do next before it may queue the first message.
///
/// A retried request cancels a broadcast that lacks the flag `started`. The request writes `cancelled` and the owner writes
/// `started`; each then catches up, so at least one of them sees the other's flag.
package enum BroadcastStartStep: Sendable {
    case setStarted, catchUpStore, complete

    /// Call it when a majority has confirmed the step.
    package mutating func advance() { self = self == .setStarted ? .catchUpStore : .complete }
}
