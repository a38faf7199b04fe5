package import Primitives

/// The record types that Baton queries, with their IANA numbers (RFC 1035 §3.2.2, RFC 3596, RFC 6698).
package enum DNSRecordType: Int32, Hashable, Sendable, CaseIterable {
    case a = 1
    case cname = 5
    case ptr = 12
    case mx = 15
    case txt = 16
    case aaaa = 28
    case tlsa = 52
}

package enum DNSRecord: Hashable, Sendable {
    /// An A or AAAA record.
    case address(IPAddress)
    /// An MX record. Lower preferences are tried first. The exchange `.` means that the domain accepts no mail (RFC
    /// 7505).
    case mailExchange(preference: UInt16, exchange: String)
    /// The strings of one TXT record, concatenated without spaces, as SPF, DKIM and MTA-STS require.
    case text([UInt8])
    /// A TLSA record (RFC 6698 §2.1).
    case tlsa(usage: UInt8, selector: UInt8, matching: UInt8, data: [UInt8])
    /// A CNAME or PTR record.
    case name(String)
}

/// A DNS response: the records, or the fact that none exist. A failed lookup is a `DNSError` instead.
package struct DNSAnswer: Hashable, Sendable {
    package enum Outcome: Hashable, Sendable {
        case found
        /// The name exists, and has no record of this type.
        case noData
        /// The name does not exist (NXDOMAIN).
        case noSuchDomain
    }

    package var outcome: Outcome
    /// Empty unless the outcome is `found`.
    package var records: [DNSRecord] = []
    /// Whether DNSSEC validated the records, or their absence, from the trust anchor down. False for unsigned domains.
    /// An invalid signature causes `DNSError.bogus` instead.
    package var isDNSSECValidated = false
    /// The name at the end of the CNAME chain; nil if there was no CNAME.
    package var canonicalName: String?
    /// How long the response may be cached, in seconds.
    package var timeToLive = 0

    package init(
        _ outcome: Outcome, records: [DNSRecord] = [], isDNSSECValidated: Bool = false, canonicalName: String? = nil,
        timeToLive: Int = 0
    ) {
        self.outcome = outcome
        self.records = records
        self.isDNSSECValidated = isDNSSECValidated
        self.canonicalName = canonicalName
        self.timeToLive = timeToLive
    }

    package var addresses: [IPAddress] {
        records.compactMap { if case .address(let address) = $0 { address } else { nil } }
    }
    package var texts: [[UInt8]] { records.compactMap { if case .text(let text) = $0 { text } else { nil } } }
}

/// A failed DNS lookup. Every case is treated as temporary: the mail is deferred, not bounced.
package enum DNSError: Error, Hashable, Sendable, CustomStringConvertible {
    /// No response arrived within `DNSResolver.timeout`.
    case timedOut(name: String)
    /// The lookup failed with SERVFAIL or a similar error.
    case failed(name: String, reason: String)
    /// DNSSEC validation failed, because the signatures are forged, expired or misconfigured.
    case bogus(name: String, reason: String)

    package var description: String {
        switch self {
        case .timedOut(let name): "\(name): no DNS response within 20 s"
        case .failed(let name, let reason): "\(name): \(reason)"
        case .bogus(let name, let reason): "\(name): DNSSEC validation failed (\(reason))"
        }
    }
}

extension DNSRecord {
    /// Parses a record's wire-format data, whose names must be uncompressed. Returns nil if it is malformed.
    init?(_ type: DNSRecordType, _ data: [UInt8]) {
        switch type {
        case .a:
            guard data.count == 4 else { return nil }
            self = .address(.v4(data.reduce(0) { $0 << 8 | UInt32($1) }))
        case .aaaa:
            guard data.count == 16 else { return nil }
            self = .address(
                .v6(
                    high: data[..<8].reduce(0) { $0 << 8 | UInt64($1) },
                    low: data[8...].reduce(0) { $0 << 8 | UInt64($1) },
                    scope: 0))
        case .mx:
            guard data.count > 2, let name = DNSRecord.name(in: data[2...]) else { return nil }
            self = .mailExchange(preference: UInt16(data[0]) << 8 | UInt16(data[1]), exchange: name)
        case .txt:
            var text: [UInt8] = []
            var rest = data[...]
            while let length = rest.popFirst() {
                guard rest.count >= Int(length) else { return nil }
                text += rest.prefix(Int(length))
                rest = rest.dropFirst(Int(length))
            }
            self = .text(text)
        case .tlsa:
            guard data.count > 3 else { return nil }
            self = .tlsa(usage: data[0], selector: data[1], matching: data[2], data: Array(data[3...]))
        case .cname, .ptr:
            guard let name = DNSRecord.name(in: data[...]) else { return nil }
            self = .name(name)
        }
    }

    /// Converts a wire-format name to lower-case text without the final dot, or `.` for the root. Bytes that cannot
    /// occur in a host name are escaped as `\DDD` (RFC 4343 §2.1).
    static func name(in data: ArraySlice<UInt8>) -> String? {
        var rest = data
        var name = ""
        while let length = rest.popFirst() {
            if length == 0 { return rest.isEmpty ? (name.isEmpty ? "." : name) : nil }
            guard length < 64, rest.count > Int(length) else { return nil }
            if !name.isEmpty { name += "." }
            for byte in rest.prefix(Int(length)) {
                switch byte {
                case 0x41...0x5a: name.unicodeScalars.append(Unicode.Scalar(byte | 0x20))
                case 0x21...0x7e where byte != 0x2e && byte != 0x5c: name.unicodeScalars.append(Unicode.Scalar(byte))
                default: name += "\\" + String(1000 + Int(byte)).dropFirst()
                }
            }
            rest = rest.dropFirst(Int(length))
        }
        return nil
    }
}
