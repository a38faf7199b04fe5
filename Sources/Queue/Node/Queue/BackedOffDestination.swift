internal import Primitives
internal import Routing
internal import SMTP

/// What `DestinationBackOffs` keeps for one domain, and for each message that waits for it.
extension DestinationBackOffs {
    /// Who has deferred the mail.
    struct DeferralSource: Sendable {
        enum Kind { case relayHost, site, throttlingSite }

        let upstream: UpstreamID
        let kind: Kind
    }

    enum Phase: Hashable, Sendable {
        /// The domain has deferred mail, but fewer than `backOffThreshold` times.
        case belowThreshold
        case closed(until: Instant)
        /// The domain may have this many jobs in progress. With 1, that job is the probe.
        case open(Int)
    }

    struct Destination: Sendable {
        /// In lower case.
        let domain: [UInt8]
        let domainHash: UInt64
        var phase = Phase.belowThreshold
        /// The number of consecutive failures, and the time of the first.
        var failures = 0
        var firstFailureAt: Instant
        var lastHeard: Instant
        var lastReply: Reply
        /// The current wait between probes. It doubles with each failed probe.
        var probeInterval = Duration.zero
        /// The number of jobs in progress that count against the window.
        var inProgress = 0
        var isInReadyQueue = false
        var isExtraProbeScheduled = false
        var lastSource: DeferralSource?
        /// Set while only one mailbox is known to defer. Mail to the others is then not restricted.
        var onlyMailbox: UInt64?
        /// The parked messages, and heaps of them by age for expiry and delay warnings.
        var parked = ParkedQueue()
        var parkedByAge: [MinimumHeap<AgeHeapEntry>] = []
    }

    /// Selects one of a destination's heaps by age. Mail with the null sender has a separate lifetime.
    enum AgeHeapKind: Int, CaseIterable { case withSender, withoutSender, awaitingDelayWarning }

    /// One message that waits for one destination.
    struct Parked: Sendable {
        let message: MessageKey
        let destination: DestinationKey
        var handle: ParkedQueue.Handle?
    }

    struct AgeHeapEntry: Comparable, Sendable {
        let accepted: WallTime
        let key: ParkedKey

        static func < (a: AgeHeapEntry, b: AgeHeapEntry) -> Bool {
            a.accepted == b.accepted ? a.key.number < b.key.number : a.accepted < b.accepted
        }
    }
}

extension Address {
    var mailboxHash: UInt64 { caseInsensitiveHash(bytes) }
}

extension Reply {
    /// The reply with at most 256 bytes of text, because one is kept for each destination.
    var shortened: Reply { Reply(code, enhanced, text: Array(text.prefix(256))) }
}

extension DestinationBackOffs.Destination {
    var name: String { String(decoding: domain, as: UTF8.self) }

    func matchesDomain(_ other: ArraySlice<UInt8>) -> Bool {
        guard other.count == domain.count else { return false }
        for (a, b) in zip(domain, other) where a != (b >= 0x41 && b <= 0x5a ? b | 0x20 : b) { return false }
        return true
    }
}
