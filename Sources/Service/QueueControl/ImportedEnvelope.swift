package import NodeServices
package import Submission

extension ImportedMessage {
    private static let maximumTextBytes = 1000
    /// The limit on the total bytes of stored fields. It is far above what the limits on tags and labels allow.
    private static let maximumStoredFieldBytes = 256 << 10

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
        try RequestLimits.check(holdReason, "hold", atMost: RequestLimits.maximumReasonBytes)
        guard storedFields.reduce(0, { $0 + $1.utf8.count + 1 }) <= Self.maximumStoredFieldBytes else {
            throw ServiceError("fields: expected at most \(Self.maximumStoredFieldBytes) bytes in all")
        }
        try check(sender.utf8, "sender")
        try check(options.envelopeID, "envelopeId")
        for recipient in recipients { try check(recipient.utf8, "recipients") }
        for recipient in options.recipients { try check(recipient.originalRecipient, "originalRecipient") }
    }
}
