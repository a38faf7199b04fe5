package import Primitives

extension Address {
    /// The value of ORCPT that names this address (RFC 3461 §4.2, RFC 6533 §3); empty if it exceeds 500 characters.
    package var asOriginalRecipient: [UInt8] {
        let value =
            isInternationalized ? "utf-8;".utf8 + UniText.encode(bytes) : "rfc822;".utf8 + XText.encode(bytes)
        return value.count <= 500 ? value : []
    }
}

extension RecipientOptions {
    /// The address in ORCPT; nil without one.
    package var originalAddress: Address? {
        guard let separator = originalRecipient.firstIndex(of: UInt8(ascii: ";")) else { return nil }
        let text = originalRecipient[(separator + 1)...]
        return (originalRecipient.starts(with: "utf-8;".utf8) ? UniText.decode(text) : XText.decode(text))
            .map { Address(parsed: $0) }
    }
}
