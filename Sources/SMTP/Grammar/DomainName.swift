internal import CIDN2

/// A mail domain as the DNS knows it: `bücher.example` becomes `xn--bcher-kva.example` (RFC 5891, by libidn2), others come back
/// in lower case. Nil for what can be no host name.
package func asciiDomain(_ name: String) -> String? {
    var name = name.hasSuffix(".") ? String(name.dropLast()) : name
    if name.utf8.contains(where: { $0 >= 0x80 }) {
        var found: UnsafeMutablePointer<UInt8>?
        guard idn2_lookup_u8(Array(name.utf8) + [0], &found, Int32(IDN2_NFC_INPUT.rawValue)) == 0, let found else {
            return nil
        }
        defer { idn2_free(found) }
        name = String(cString: found)
    }
    let labels = name.utf8.split(separator: 0x2e, omittingEmptySubsequences: false)
    let isName =
        name.utf8.count <= 253
        && labels.allSatisfy { label in
            (1...63).contains(label.count)
                && label.allSatisfy {
                    (0x61...0x7a).contains($0 | 0x20) || (0x30...0x39).contains($0) || $0 == 0x2d || $0 == 0x5f
                }
        }
    return isName ? name.lowercased() : nil
}
