/// The messages that are parked for one destination, in the order in which they leave.
///
/// A site that greylists defers every first try and accepts its retry. One with a few full mailboxes does the opposite. So the two
/// kinds wait apart, and after a deferral the other kind goes first. Within a kind, users take turns.
struct ParkedQueue: Sendable {
    struct Handle: Sendable {
        fileprivate let isRetry: Bool
        fileprivate let position: FairQueue<ParkedKey>.Handle
    }

    private var firstTries = FairQueue<ParkedKey>()
    private var retries = FairQueue<ParkedKey>()
    private var prefersRetries = false

    var isEmpty: Bool { firstTries.isEmpty && retries.isEmpty }
    var count: Int { firstTries.count + retries.count }

    mutating func recordDeferral(ofRetry isRetry: Bool) { prefersRetries = !isRetry }

    mutating func append(_ entry: ParkedKey, for key: FairKey, isRetry: Bool) -> Handle {
        Handle(
            isRetry: isRetry, position: isRetry ? retries.append(entry, for: key) : firstTries.append(entry, for: key))
    }

    mutating func remove(_ handle: Handle) {
        if handle.isRetry { retries.remove(handle.position) } else { firstTries.remove(handle.position) }
    }

    mutating func popFirstTry() -> ParkedKey? { firstTries.popFirst() }

    mutating func popFirst() -> ParkedKey? {
        firstTries.isEmpty || prefersRetries && !retries.isEmpty ? retries.popFirst() : firstTries.popFirst()
    }
}
