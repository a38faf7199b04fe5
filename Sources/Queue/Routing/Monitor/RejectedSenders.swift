package import Primitives
internal import SMTP

/// The senders whose mail one upstream keeps rejecting, for the problem `sender-rejected`.
package struct RejectedSenders: Sendable {
    package enum RejectionReason: Hashable, Sendable {
        case forbiddenContent, spam
        /// Any other verdict of an authoritative upstream or a filter.
        case policy
        /// The sender is not verified, not authenticated or not allowed.
        case sender
    }

    package struct Entry: Sendable {
        package let name: String
        package let objection: RejectionReason
        package fileprivate(set) var count = 0
        package fileprivate(set) var reply = ""
        fileprivate var lastRejectedAt: Instant
    }

    private struct Key: Hashable {
        let sender: UInt64
        let objection: RejectionReason
    }

    private static let minimumRejectionsToReport = 3
    /// An entry ends this long after its last rejection.
    private static let retention = Duration.minutes(10)
    private static let maximumEntries = 256

    private var entries: [Key: Entry] = [:]

    package private(set) var lastSender: UInt64?

    /// Most rejections first.
    package func reportableEntries(at now: Instant) -> [Entry] {
        entries.values.filter {
            $0.count >= RejectedSenders.minimumRejectionsToReport && now - $0.lastRejectedAt < RejectedSenders.retention
        }
        .sorted { ($1.count, $0.name) < ($0.count, $1.name) }
    }

    mutating func add(
        _ objection: RejectionReason, to sender: UInt64, named name: String, _ reply: Reply, at now: Instant
    ) {
        let key = Key(sender: sender, objection: objection)
        lastSender = sender
        if entries.count >= RejectedSenders.maximumEntries, entries[key] == nil {
            entries = entries.filter { $0.value.count > 1 && now - $0.value.lastRejectedAt < RejectedSenders.retention }
            guard entries.count < RejectedSenders.maximumEntries else { return }
        }
        let known = entries[key].flatMap { now - $0.lastRejectedAt < RejectedSenders.retention ? $0 : nil }
        var entry = known ?? Entry(name: name, objection: objection, lastRejectedAt: now)
        entry.count += 1
        entry.reply = String(reply.description.prefix(256))
        entry.lastRejectedAt = now
        entries[key] = entry
    }

    /// The upstream has accepted the sender, though it may still object to some of its mail.
    mutating func recordAccepted(_ sender: UInt64) {
        if !entries.isEmpty { entries[Key(sender: sender, objection: .sender)] = nil }
    }
}
