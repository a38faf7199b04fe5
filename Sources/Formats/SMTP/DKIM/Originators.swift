/// The addresses in a message's From and Sender fields (RFC 5322 §3.6.2).
///
/// Sender authorization and DKIM key selection both read this value, so a message is never authorized for one domain and
/// signed for another.
package struct Originators: Hashable, Sendable {
    /// The addresses with a domain in all From fields. Their syntax is not validated.
    package let authors: [Address]
    package let senders: [Address]
    /// Why the author cannot be identified from the header, which prevents signing; nil if the author is clear.
    package let ambiguityReason: String?

    /// - Parameter content: Dot-stuffed, and including the whole header.
    package init(ofStuffed content: [UInt8]) {
        var header = SignedFieldCollector()
        _ = content.withUnsafeBytes { header.consume($0) }
        self.init(header)
    }

    init(_ header: SignedFieldCollector) {
        func addresses(_ kind: Int) -> [Address] {
            header.fields.filter { $0.nameIndex == kind }.flatMap { MailboxList.entries(in: $0.field.value) }
                .map { Address(parsed: $0.address) }.filter(\.hasDomain)
        }
        authors = addresses(SignedFields.fromIndex)
        senders = addresses(SignedFields.senderIndex)
        // A second From field is ambiguous, because mail programs differ in which one they show.
        let hasSecondFrom = header.fields.count { $0.nameIndex == SignedFields.fromIndex } > 1
        ambiguityReason =
            header.isTooLong ? "its header is too long" : hasSecondFrom ? "it has several From fields" : nil
    }

    /// The domain that DMARC evaluates, in lower case and as A-labels.
    var authorDomain: String? { authors.first?.withASCIIDomain.domainKey }
}
