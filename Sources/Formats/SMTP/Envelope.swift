package import Primitives

/// The sender, recipients and parameters from MAIL and RCPT (RFC 5321 §2.3.1).
package struct Envelope: Hashable, Sendable {
    package enum BodyType: UInt8, Hashable, Sendable {
        case sevenBit, eightBit
        /// BINARYMIME: any bytes and any line length, sent with BDAT (RFC 3030 §3).
        case binary
    }

    /// The envelope sender; nil for the null reverse-path (`<>`).
    package var reversePath: Address?
    package var recipients: [Address]
    package var body: BodyType
    /// MAIL had the SMTPUTF8 parameter (RFC 6531 §3.4).
    package var smtputf8: Bool
    /// MAIL's SIZE parameter (RFC 1870), in bytes; nil when not given.
    package var declaredSize: UInt64?
    /// The options from the other MAIL and RCPT parameters.
    package var options = EnvelopeOptions()

    package init(
        reversePath: Address?, recipients: [Address] = [], body: BodyType = .sevenBit, smtputf8: Bool = false,
        declaredSize: UInt64? = nil
    ) {
        self.reversePath = reversePath
        self.recipients = recipients
        self.body = body
        self.smtputf8 = smtputf8
        self.declaredSize = declaredSize
    }
}
