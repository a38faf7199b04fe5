internal import Configuration
internal import Primitives
internal import Relay
internal import SMTP
internal import Submission

package enum CanaryOutcome: String, Codable, Sendable {
    case pending
    // From the seed mailbox.
    case inbox, spam, missing, unknown
    // From the upstream's webhook.
    case delivered, unconfirmed
    // From SMTP. A later bounce is a refusal too.
    case accepted, refused, unsent
}

/// A canary as the sending node records it: once before the attempt, and once after.
///
/// The records hold no address, so an erasure has nothing to remove from them.
struct SentCanary: ClusterRecordValue {
    static let kind = "canary"

    /// What decides the result after the upstream's `250`.
    enum Evidence: String, Codable { case mailbox, webhook, reply }

    enum Occasion: Codable, Hashable {
        /// The id that the canaries of one scheduled round share.
        case round(String)
        /// `baton upstreams test` with the configured sender and seeds.
        case test
        /// The same with other addresses. It has no effect on routing and problems.
        case customTest
    }

    /// `UPSTREAM/SEED/SLOT`. The slots are reused, which bounds the number of records.
    var recordName: String
    var id: String
    var upstream: String
    /// `Seed.digest`.
    var seed: String
    var provider: String
    /// A digest of the `From` address.
    var sender = ""
    var occasion: Occasion
    var evidence: Evidence
    var node = ""
    /// Of the settings with which it was sent.
    var settingsDigest = ""
    /// In milliseconds since 1970. The attempt restarts the time until the deadline.
    var createdAt, deadline: Int64
    var attemptedAt: Int64?
    var attempt: CanaryAttempt?

    var time: WallTime { WallTime(milliseconds: createdAt) }
    var subject: String { "Delivery check \(id)" }
    var isScheduled: Bool { if case .round = occasion { true } else { false } }
}

/// What a mailbox or a report says about a canary. Each source has its own record, because different nodes write them.
struct CanaryFinding: ClusterRecordValue {
    static let kind = "canary-found"

    enum Source: String { case mailbox, report }

    let recordName: String
    let id: String
    let outcome: CanaryOutcome
    var reason: String?
    /// When the canary arrived, in milliseconds since 1970.
    var arrivedAt: Int64?
    var spf, dkim, dmarc: String?

    init(_ outcome: CanaryOutcome, of canary: SentCanary, by source: Source) {
        (recordName, id, self.outcome) = (Self.recordName(of: canary, by: source), canary.id, outcome)
    }

    static func recordName(of canary: SentCanary, by source: Source) -> String {
        "\(canary.recordName)/\(source.rawValue)"
    }
}

extension Configuration.Seed {
    var digest: String { canonicalAddress(address.bytes).shortDigest }
}

extension String {
    var shortDigest: String { hexadecimal(Array(SHA256.hash(Array(utf8)).prefix(8))) }

    /// A remote server's text as it is stored: short, on one line, and without the local parts of addresses.
    var forCanaryRecord: String {
        let words = escapingScalars { $0.isTerminalControl ? " " : nil }.split(whereSeparator: \.isWhitespace).map {
            word in
            String(word).split(atLast: "@").map { ($0.before.hasPrefix("<") ? "<" : "") + "…@" + $0.after }
                ?? String(word)
        }
        return words.joined(separator: " ").truncated(toBytes: 400)
    }
}
