import EventLoop
import Primitives
import TestSupport
import Testing

@testable import DNS

/// A fake DNS that maps `name type` to records. All other names do not exist.
struct TableDNS {
    var texts: [String: [String]] = [:]
    var addresses: [String: [String]] = [:]
    var exchanges: [String: [String]] = [:]

    func lookUp(_ name: String, _ type: DNSRecordType) async throws(DNSError) -> DNSAnswer {
        let name = name.lowercased()
        if name.hasPrefix("silent.") { throw .timedOut(name: name) }
        let records: [DNSRecord] =
            switch type {
            case .txt: (texts[name] ?? []).map { .text(Array($0.utf8)) }
            case .mx: (exchanges[name] ?? []).map { .mailExchange(preference: 10, exchange: $0) }
            case .a, .aaaa:
                (addresses[name] ?? []).compactMap { IPAddress($0) }.filter { address in
                    if case .v4 = address { type == .a } else { type == .aaaa }
                }.map { .address($0) }
            default: []
            }
        let isKnown = texts[name] != nil || addresses[name] != nil || exchanges[name] != nil
        return DNSAnswer(records.isEmpty ? (isKnown ? .noData : .noSuchDomain) : .found, records: records)
    }
}

private func judge(
    _ address: String, _ record: String, _ others: TableDNS = TableDNS(), sender: String? = nil
) async throws -> SPFEvaluator.Verdict {
    var dns = others
    dns.texts["example.net"] = record.isEmpty ? ["something else"] : [record]
    let table = dns
    var policy = SPFEvaluator { (name, type) async throws(DNSError) in try await table.lookUp(name, type) }
    return await policy.check(try #require(IPAddress(address)), for: "example.net", sender: sender)
}

private let others = TableDNS(
    texts: [
        "_spf.provider.example": ["v=spf1 ip4:198.51.100.0/24 -all"], "none.example": ["nothing"],
        "loop.example": ["v=spf1 include:loop.example -all"], "two.example": ["v=spf1 -all", "v=spf1 +all"],
        "ann._spf.example.net": ["v=spf1 +all"],
    ],
    addresses: [
        "example.net": ["192.0.2.1"], "mail.example.net": ["192.0.2.25", "2001:db8::25"],
        "7.2.0.192.in-addr.example.net": ["127.0.0.2"],
    ],
    exchanges: ["example.net": ["mail.example.net"]])

@Suite("Sender policy (SPF)", .timeLimited)
struct SPFTests {
    @Test(
        "RFC 7208: each mechanism decides for the addresses that it names",
        arguments: [
            ("192.0.2.7", "v=spf1 ip4:192.0.2.0/29 -all", SPFEvaluator.Result.pass),
            ("192.0.2.8", "v=spf1 ip4:192.0.2.0/29 -all", .fail),
            ("192.0.2.8", "v=spf1 ip4:192.0.2.0/29 ~all", .softFail),
            ("192.0.2.8", "v=spf1 ?all", .neutral), ("192.0.2.8", "v=spf1", .neutral), ("192.0.2.8", "", .none),
            ("2001:db8::1", "v=spf1 ip6:2001:db8::/32 -all", .pass),
            ("2001:db9::1", "v=spf1 ip6:2001:db8::/32 -all", .fail),
            ("192.0.2.1", "v=spf1 a -all", .pass), ("192.0.2.9", "v=spf1 a/24 -all", .pass),
            ("192.0.2.25", "v=spf1 a -all", .fail),
            ("192.0.2.25", "v=spf1 A:mail.example.net -ALL", .pass),
            ("2001:db8::99", "v=spf1 a:mail.example.net//64 -all", .pass),
            ("192.0.2.25", "v=spf1 mx -all", .pass), ("192.0.2.200", "v=spf1 mx/24//64 -all", .pass),
            ("192.0.2.1", "v=spf1 mx -all", .fail),
            ("198.51.100.9", "v=spf1 include:_spf.provider.example -all", .pass),
            ("203.0.113.1", "v=spf1 include:_spf.provider.example ~all", .softFail),
            ("198.51.100.9", "v=spf1 redirect=_spf.provider.example", .pass),
            ("203.0.113.1", "v=spf1 redirect=_spf.provider.example", .fail),
            ("192.0.2.7", "v=spf1 exists:%{ir}.%{v}.%{d2} -all", .pass),
            ("192.0.2.8", "v=spf1 exists:%{ir}.%{v}.%{d} -all", .fail),
            ("192.0.2.7", "v=spf1 -ip4:192.0.2.7 +all", .fail), ("192.0.2.7", "v=spf1 ptr -all", .fail),
            ("192.0.2.7", "v=spf1 exp=why.%{d} moo=1 +all", .pass),
        ])
    func mechanisms(address: String, record: String, result: SPFEvaluator.Result) async throws {
        #expect(try await judge(address, record, others).result == result)
    }

    @Test("a record may look at the sender's local part")
    func macros() async throws {
        let record = "v=spf1 include:%{l}._spf.%{o} -all"
        #expect(try await judge("192.0.2.7", record, others, sender: "ann@example.net").result == .pass)
        #expect(try await judge("192.0.2.7", record, others, sender: "bob@example.net").result == .permanentError)
    }

    @Test(
        "errors of a domain are told with their reason",
        arguments: [
            ("v=spf1 ip4:192.0.2 -all", "\"ip4:192.0.2\" is malformed"), ("v=spf1 ipv4:192.0.2.1", "malformed"),
            ("v=spf1 include: -all", "malformed"), ("v=spf1 a/33", "malformed"), ("v=spf1 all:x", "malformed"),
            ("v=spf1 include:none.example -all", "none.example has no SPF record"),
            ("v=spf1 redirect=none.example", "none.example has no SPF record"),
            ("v=spf1 include:loop.example -all", "more than 10 lookups"),
            ("v=spf1 include:two.example", "2 SPF records"),
            ("v=spf1 a:x1.example a:x2.example a:x3.example -all", "more than 2 lookups returned nothing"),
            ("v=spf1 exists:%{z}", "macro"),
        ])
    func errors(record: String, reason: String) async throws {
        let verdict = try await judge("203.0.113.1", record, others)
        #expect(verdict.result == .permanentError)
        #expect(verdict.reason.contains(reason))
    }

    @Test("a DNS that does not answer is nobody's fault for long")
    func temporary() async throws {
        #expect(try await judge("203.0.113.1", "v=spf1 a:silent.example -all").result == .temporaryError)
    }

    @Test("macros that expand to megabytes are cut to a name", .fullOnly)
    func hugeExpansion() throws {
        let domain = String(repeating: "a.", count: 120) + "example"
        let macros = SPFMacros(address: .v4(1), sender: "a@b.example", domain: domain, helo: domain)
        let name = try #require(macros.expand(String(repeating: "%{d}", count: 15_000)))
        #expect(name.utf8.count <= 253 && name.hasSuffix("a.example"))
    }
}
