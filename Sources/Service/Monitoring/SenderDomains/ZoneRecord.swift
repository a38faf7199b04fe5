/// A DNS record for the operator to publish.
package struct ZoneRecord: Codable, Equatable, Sendable {
    package var name: String
    package var type = "TXT"
    package var value: String

    package init(name: String, value: String) { (self.name, self.value) = (name, value) }

    /// The DMARC record to start with.
    package static func monitorOnlyDMARCRecord(for domain: String) -> ZoneRecord {
        ZoneRecord(name: "_dmarc.\(domain)", value: "v=DMARC1; p=none; rua=mailto:postmaster@\(domain)")
    }

    /// The record in zone file syntax. Long text is split into strings of at most 255 bytes (RFC 1035 §3.3.14), which
    /// receivers join.
    package var zoneLine: String {
        var strings: [String] = []
        var rest = value.utf8[...]
        while !rest.isEmpty {
            strings.append("\"\(rest.prefix(255).map(ZoneRecord.escaped).joined())\"")
            rest = rest.dropFirst(255)
        }
        return "\(name). IN \(type) \(strings.joined(separator: " "))"
    }

    /// The record in zone file syntax, followed by instructions for a DNS provider's web form.
    package var instructions: String {
        "\(zoneLine)\n\nIn a DNS provider's web form, enter the name \(name), the type \(type), and the value\n\(value)\n"
    }

    /// Escapes a byte for a zone file (RFC 1035 §5.1). A suggested SPF record copies terms from DNS, which may hold any byte.
    private static func escaped(_ byte: UInt8) -> String {
        let isPlain = (0x20..<0x7f).contains(byte) && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "\\")
        return isPlain ? String(Unicode.Scalar(byte)) : "\\\(String(1000 + Int(byte)).dropFirst())"
    }
}
