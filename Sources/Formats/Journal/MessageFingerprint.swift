/// Identifies a message, so that it is recognised if a client that missed the 250 reply sends it again (RFC 1047).
package struct MessageFingerprint: Hashable, Sendable {
    package enum Kind: UInt8, Hashable, Sendable {
        /// A hash of envelope and content. It matches only messages whose 250 reply may have been lost.
        case content = 1
        /// A hash of the envelope and the client's idempotency key. It matches even if no reply was lost.
        case key
    }

    package var kind: Kind
    /// For SMTP mail with a key, until the node merges it into the hash; otherwise 0. It is never stored or sent.
    package var subjectHash: UInt32 = 0
    /// `high` and `low` are the first 128 bits of a SHA-256 hash.
    package var high: UInt64
    package var low: UInt64

    package init(_ kind: Kind, high: UInt64, low: UInt64) {
        self.kind = kind
        self.high = high
        self.low = low
    }
}
