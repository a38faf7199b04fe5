package import Journal
package import Node
package import Primitives
package import SMTP

/// Whether a recipient wants a list's mail.
package enum ListConsent: Sendable { case given, unsubscribed, complained }

/// A message that an application submitted over HTTP.
package struct RequestedMail: Sendable {
    /// How a retry is recognised (`protocol.md`, 'Repeated messages').
    package enum RetryIdentity: Sendable {
        /// The client's key. The request's digest is compared too, so that a reused key does not match a different message.
        /// For mail from SMTP, the subject is compared instead.
        case idempotencyKey([UInt8], digest: [UInt8], subject: [UInt8]? = nil)
        /// The digest of the request. It matches only if the first response may have been lost.
        case digest([UInt8])
        /// From a producer such as a broadcast, whose stored position prevents duplicates. The producer queues the message itself.
        case fromProducer
    }

    package var envelope: Envelope
    package var key: SendingKey
    /// The From and Sender addresses, for rejecting a request before any message is queued. The final header is checked again.
    package var originators: Originators
    package var client: String
    package var retryIdentity: RetryIdentity
    /// Facts that are stored with the message but not sent.
    package var storedFields: [(field: StoredField, value: String)] = []
    /// Nil for a request's only message, unless it is tracked.
    package var requestPart: LoopDetectionContext?
    /// The message's id, if it was allocated in advance because the content contains it.
    package var id: MessageID?
    /// The lower-case names of header fields to remove.
    package var removedFieldNames: [String] = []
    /// Suppressions with these causes are ignored, if this key's mail caused them.
    package var bypassedSuppressionCauses: Set<Suppression.Cause> = []
    /// If a recipient has one of these states, the message is queued without its list, so that unsubscribes do not block it.
    package var bypassedConsentStates: Set<ListConsent> = []
    /// Whether the pipeline has found that `bypassedConsentStates` applies.
    var isExemptFromUnsubscribes = false
    /// Rejects the message if all recipients are suppressed. Otherwise it is accepted, and they bounce.
    package var needsUnsuppressedRecipient = false
    /// For mail that arrived over SMTP: the session's `Received` field.
    package var receivedField: ReceivedField?
    /// Whether `smtp.foreignFrom` applies to a From address that the user may not send as. Set for mail from SMTP.
    package var usesForeignFromSetting = false
    /// The client's socket, which stays open until the response; nil if no client is waiting.
    package var clientSocket: Int32?
    /// Whether the client's key or login is still valid, which may change while it waits. Called on the pipeline's loop.
    package var isAuthorized: @Sendable () -> Bool = { true }
    /// Returns the next piece of the message; nil at its end.
    package var nextChunk: @Sendable () -> [UInt8]?
    /// Whether the key's quota was already charged, either for the whole request or for the `originalMessageID` of this retry.
    package var isQuotaCharged = false
    /// The accepted message of which this is a retry. Looked up only for keys with a quota.
    var originalMessageID: MessageID?

    package init(
        _ envelope: Envelope, key: SendingKey, originators: Originators, client: String, retryIdentity: RetryIdentity,
        nextChunk: @escaping @Sendable () -> [UInt8]?
    ) {
        self.envelope = envelope
        self.key = key
        self.originators = originators
        self.client = client
        self.retryIdentity = retryIdentity
        self.nextChunk = nextChunk
    }

    /// The quota that the message still has to be counted against; nil if there is none, or it is already counted.
    var unchargedQuota: Quota? { isQuotaCharged ? nil : key.quota }

    var isFromProducer: Bool { if case .fromProducer = retryIdentity { true } else { false } }

    var fingerprint: MessageFingerprint? {
        switch retryIdentity {
        case .idempotencyKey(let name, let digest, let subject):
            MessageFingerprint(envelope, key: name + digest, user: key.name, subject: subject)
        case .digest(let digest): MessageFingerprint(envelope, messageID: digest, size: 0, checksum: 0)
        case .fromProducer: nil
        }
    }
}
