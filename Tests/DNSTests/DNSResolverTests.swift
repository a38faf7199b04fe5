import EventLoop
import Foundation
import Primitives
import Synchronization
import TestSupport
import Testing

@testable import DNS

private let records = """
    @ MX 10 mx
    @ MX 20 MX2.Example.NET.
    mx A 192.0.2.1
    mx A 192.0.2.2
    mx AAAA 2001:db8::1
    null MX 0 .
    alias CNAME mx
    text TXT "v=spf1 " "-all"
    text TXT "another"
    1.2 PTR host
    _25._tcp.mx TLSA 3 1 1 00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff

    """

@Suite("The DNS, asked of a real server", .timeLimited)
struct DNSResolverTests {
    @Test(
        "Each type of record is read, with the proof of its signatures, and what is not there is told apart",
        .needs("knotd"))
    func lookUp() async throws {
        let server = try NameServer(records: records)
        defer { server.stop() }
        let settings = DNSSettings(servers: [server.address], trustAnchorFile: server.anchorFile)
        try await onLoop { loop in
            let dns = try DNSResolver(settings, on: loop)
            let exchanges = try await dns.lookUp("example", .mx)
            #expect(
                Set(exchanges.records) == [
                    .mailExchange(preference: 10, exchange: "mx.example"),
                    .mailExchange(preference: 20, exchange: "mx2.example.net"),
                ])
            #expect(exchanges.isDNSSECValidated)
            #expect(exchanges.timeToLive > 0 && exchanges.timeToLive <= 300)
            #expect(try await dns.lookUp("null.example", .mx).records == [.mailExchange(preference: 0, exchange: ".")])

            let addresses = try await dns.lookUp("alias.example", .a)
            #expect(Set(addresses.addresses.map(\.description)) == ["192.0.2.1", "192.0.2.2"])
            #expect(addresses.canonicalName == "mx.example")
            #expect(try await dns.lookUp("mx.example", .aaaa).addresses.map(\.description) == ["2001:db8::1"])
            #expect(try await dns.lookUp("alias.example", .cname).records == [.name("mx.example")])
            #expect(try await dns.lookUp("1.2.example", .ptr).records == [.name("host.example")])
            #expect(
                try await Set(dns.lookUp("text.example", .txt).texts.map { String(decoding: $0, as: UTF8.self) })
                    == ["v=spf1 -all", "another"])
            let key = (0..<16).map { UInt8($0 * 0x11) }
            #expect(
                try await dns.lookUp("_25._tcp.mx.example", .tlsa).records
                    == [.tlsa(usage: 3, selector: 1, matching: 1, data: key + key)])

            let none = try await dns.lookUp("mx.example", .mx)
            #expect(none.outcome == .noData && none.isDNSSECValidated)
            let noName = try await dns.lookUp("nobody.example", .mx)
            #expect(noName.outcome == .noSuchDomain && noName.isDNSSECValidated)

            // An unsigned zone resolves too, but its response is not secure.
            let plain = try await dns.lookUp("plain", .mx)
            #expect(plain.records.count == 2 && !plain.isDNSSECValidated)
            // This zone is signed by a key that does not match the trust anchor.
            await #expect(throws: DNSError.self) { try await dns.lookUp("broken", .mx) }
            do throws(DNSError) {
                _ = try await dns.lookUp("mx.broken", .a)
            } catch {
                guard case .bogus = error else {
                    Issue.record("\(error)")
                    return
                }
            }
            // The test server does not serve this zone.
            await #expect(throws: DNSError.self) { try await dns.lookUp("example.net", .mx) }
        }
    }

    @Test("A trust anchor that is not there is named")
    func missingAnchor() async throws {
        try await onLoop { loop in
            let error = #expect(throws: DNSSettingsError.self) {
                _ = try DNSResolver(DNSSettings(trustAnchorFile: "/nowhere/root.key"), on: loop)
            }
            #expect(error?.description == "/nowhere/root.key: No such file or directory")
        }
    }

    @Test(
        "Malformed data is no record",
        arguments: [
            (DNSRecordType.a, [1, 2, 3]), (.aaaa, [1]), (.mx, [0, 10]), (.mx, [0, 10, 3, 0x61]), (.txt, [5, 0x61]),
            (.tlsa, [3, 1, 1]), (.cname, []), (.ptr, [0xc0, 0x0c]), (.ptr, [1, 0x61, 0, 0]),
        ] as [(DNSRecordType, [UInt8])])
    func malformed(type: DNSRecordType, data: [UInt8]) {
        #expect(DNSRecord(type, data) == nil)
    }

    @Test("A name cannot smuggle a dot, a space or a line end")
    func names() {
        #expect(DNSRecord.name(in: [3, 0x61, 0x2e, 0x62, 2, 0x20, 0x0a, 0]) == "a\\046b.\\032\\010")
        #expect(DNSRecord.name(in: [0]) == ".")
    }
}

/// Runs the body on a fresh loop with a thread of its own, and passes its error on.
private func onLoop(_ body: @escaping @Sendable (isolated Loop) async throws -> Void) async throws {
    let loop = try Loop(name: "test")
    try loop.start()
    defer { loop.stop() }
    let failure = Mutex<(any Error)?>(nil)
    await withCheckedContinuation { continuation in
        loop.spawn { loop in
            do { try await body(loop) } catch { failure.withLock { $0 = error } }
            continuation.resume()
        }
    }
    if let error = failure.withLock({ $0 }) { throw error }
}
