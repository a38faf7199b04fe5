/// What the DATA phase showed of a message.
package struct ContentSummary: Hashable, Sendable {
    /// In bytes without dot-stuffing and final dot, as SIZE counts them (RFC 1870 §3).
    package var size: UInt64 = 0
    /// Of the dot-stuffed header, with the line that ends it.
    package var headerSize = 0
    /// `MessageRepair` may change the message.
    package var needsRepair = false
    package var receivedCount = 0
    package var hasDate = false
    package var hasFrom = false
    /// A hash of the `From` address (`AuthorScan`); 0 without one.
    package var author: UInt32 = 0
    package var hasMessageID = false
    /// It begins with the line that separates messages in a mailbox file: the header follows it.
    package var hasMailboxLine = false
    /// `Bcc`: not for others' eyes.
    package var hasBlindCopies = false
    /// `<8f1c@shop.example>`; empty when there is none.
    package var messageID: [UInt8] = []
    /// The fields that were asked for, `name:value`: the name in lower case, the value unfolded.
    package var headerFields: [[UInt8]] = []
    /// The content begins with a header field or with the empty line that ends the header. If not, fields put in front need
    /// an empty line after them, lest the body's first line become part of the header.
    package var beginsWithHeader = true
    package var hasEightBit = false
    /// A header field is not ASCII, of the message or of a part.
    package var hasInternationalizedField = false
    /// `TLS-Required: No` (RFC 8689 §3).
    package var isTLSOptional = false
    /// What to answer instead of taking the message; nil when nothing is wrong with it.
    package var refusal: Reply?

    /// More of them, and longer ones, are not kept.
    static let maximumHeaderFields = 32
    /// In bytes, with the name.
    static let maximumHeaderField = 320

    package init() {}
}
