internal import Journal
package import NodeServices
package import Submission

extension ImportedMessage {
    private static let maximumTextBytes = 1000
    /// The limit on the total bytes of stored fields. It is far above what the limits on tags and labels allow.
    private static let maximumStoredFieldBytes = 256 << 10
    /// Far above the number of causes that can apply to one recipient.
    private static let maximumHoldsPerRecipient = 32
    /// A frame has at most 1,024 bytes of each text, which can grow when an upstream's invalid UTF-8 is replaced.
    private static let maximumHoldTextBytes = 4096

    /// Validates the envelope of an imported or restored message, which bypassed the SMTP parser but ends up in SMTP commands.
    package func checkEnvelope() throws(ServiceError) {
        func check(_ bytes: some Collection<UInt8>, _ field: String) throws(ServiceError) {
            guard bytes.count > Self.maximumTextBytes || bytes.contains(where: { $0 < 0x20 || $0 == 0x7f }) else {
                return
            }
            throw ServiceError("\(field): expected at most \(Self.maximumTextBytes) bytes without control characters")
        }
        guard !recipients.isEmpty, !recipients.contains("") else {
            throw ServiceError("recipients: expected at least one address, and no empty one")
        }
        guard (-9...9).contains(options.priority ?? 0) else { throw ServiceError("priority: expected -9 to 9") }
        try RequestLimits.check(sourceID, "id", atMost: RequestLimits.maximumNameBytes)
        try RequestLimits.check(user, "user", atMost: RequestLimits.maximumNameBytes)
        for holds in Set(holds) { try Self.checkHolds(holds) }
        guard storedFields.reduce(0, { $0 + $1.utf8.count + 1 }) <= Self.maximumStoredFieldBytes else {
            throw ServiceError("fields: expected at most \(Self.maximumStoredFieldBytes) bytes in all")
        }
        try check(sender.utf8, "sender")
        try check(options.envelopeID, "envelopeId")
        for recipient in recipients { try check(recipient.utf8, "recipients") }
        for recipient in options.recipients { try check(recipient.originalRecipient, "originalRecipient") }
    }

    private static func checkHolds(_ holds: [Hold]) throws(ServiceError) {
        guard holds.count <= maximumHoldsPerRecipient else {
            throw ServiceError("holdSets: expected at most \(maximumHoldsPerRecipient) holds in a set")
        }
        for hold in holds {
            // A cancelled recipient is never exported, and an empty cause cannot be stored.
            guard hold.cause != .cancelled, !hold.cause.rawValue.isEmpty else {
                throw ServiceError("cause: expected the cause of a hold, got \"\(hold.cause.rawValue)\"")
            }
            try RequestLimits.check(hold.cause.rawValue, "cause", atMost: RequestLimits.maximumNameBytes)
            try RequestLimits.check(hold.by, "by", atMost: maximumHoldTextBytes)
            try RequestLimits.check(hold.reason, "reason", atMost: maximumHoldTextBytes)
        }
    }
}
