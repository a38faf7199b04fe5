internal import Primitives

/// The form in which addresses are compared: in lower case, without invisible characters, and with the domain in punycode.
///
/// It ignores case in the local part too: few systems are case-sensitive there, and mailing someone who has complained does more
/// harm than suppressing a different mailbox.
package func canonicalAddress(_ address: String) -> String { legacyCanonicalForm(of: address.withoutInvisibles) }

package func canonicalAddress(_ bytes: some Collection<UInt8>) -> String {
    canonicalAddress(String(decoding: bytes, as: UTF8.self))
}

/// The canonical form, but with any invisible characters. Releases up to 0.3.0 stored it.
package func legacyCanonicalForm(of address: String) -> String {
    let address = address.inLowerCase
    guard address.hasNonASCII, let (local, domain) = address.split(atLast: "@"), domain.hasNonASCII,
        let ascii = asciiDomain(domain)
    else { return address }
    return "\(local)@\(ascii)"
}

/// The canonical form, followed by the other lower-case spellings under which the address may be stored.
package func spellings(of address: String) -> [String] {
    let canonical = canonicalAddress(address)
    guard address.hasNonASCII || canonical.contains(bytes: "xn--") else { return [canonical] }
    var others = [address.lowercased(), legacyCanonicalForm(of: address)]
    if let (local, domain) = canonical.split(atLast: "@"), let unicode = unicodeDomain(domain) {
        others.append("\(local)@\(unicode)")
    }
    var all = [canonical]
    // Compare bytes, because `String` equality treats composed and decomposed letters as equal.
    for other in others where !all.contains(where: { $0.utf8.elementsEqual(other.utf8) }) { all.append(other) }
    return all
}

extension String {
    /// Without the invisible characters that come with text from a web page or a spreadsheet. Joiners between letters stay,
    /// because they are part of the spelling in Persian and in Indic scripts (RFC 5892, appendix A).
    package var withoutInvisibles: String {
        guard hasNonASCII else { return self }
        var visible = UnicodeScalarView()
        for scalar in unicodeScalars {
            let joinsLetters = scalar.properties.isJoinControl && visible.last?.isASCII == false
            if joinsLetters || !scalar.properties.isDefaultIgnorableCodePoint { visible.append(scalar) }
        }
        return String(visible).trimmingScalars { $0.properties.isJoinControl }
    }
}
