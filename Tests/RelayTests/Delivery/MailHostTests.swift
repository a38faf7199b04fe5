import DNS
import Primitives
import SMTP
import TestSupport
import Testing

@testable import Configuration
@testable import Node
@testable import Relay

@Suite("MX hosts of a domain", .timeLimited)
struct MailHostTests {
    private func hosts(_ answer: DNSAnswer, of domain: String = "d.example") -> Result<[String], DomainFailure> {
        return MailHost.hosts(of: domain, answer, own: ["relay.example"]).map {
            MailHosts(sorted: $0, answer).inConnectionOrder()
        }
    }

    private func exchanges(_ pairs: (UInt16, String)...) -> DNSAnswer {
        DNSAnswer(.found, records: pairs.map { .mailExchange(preference: $0.0, exchange: $0.1) })
    }

    private func reply(_ answer: DNSAnswer, of domain: String = "d.example") -> String {
        if case .failure(let failure) = hosts(answer, of: domain) { failure.reply.description } else { "" }
    }

    @Test("the lowest preference comes first, and those of one preference take turns (RFC 5321 §5.1)")
    func order() throws {
        var seconds: Set<String> = []
        for _ in 0..<200 {
            let found = try hosts(exchanges((20, "b"), (10, "a"), (20, "c"), (30, "z"))).get()
            #expect(found.first == "a" && found.last == "z")
            seconds.insert(found[1])
        }
        #expect(seconds == ["b", "c"])
    }

    @Test("where this relay is an MX itself, only hosts before it count; first of all it is a loop (RFC 5321 §5.1)")
    func loops() throws {
        #expect(try hosts(exchanges((10, "a"), (20, "relay.example"), (20, "b"), (30, "c"))).get() == ["a"])
        #expect(reply(exchanges((10, "relay.example"), (20, "c"))).hasPrefix("554 5.4.6 "))
        #expect(reply(DNSAnswer(.noData), of: "relay.example").hasPrefix("554 5.4.6 "))
    }

    @Test("no MX means the domain itself, or where its CNAME leads")
    func implicit() throws {
        #expect(try hosts(DNSAnswer(.noData)).get() == ["d.example"])
        #expect(try hosts(DNSAnswer(.noData, canonicalName: "c.example")).get() == ["c.example"])
    }

    @Test("a null MX (RFC 7505 §3) and a domain that is not there are told for good")
    func none() {
        #expect(reply(exchanges((0, "."))).hasPrefix("556 5.1.10 "))
        #expect(reply(DNSAnswer(.noSuchDomain)).hasPrefix("550 5.1.2 "))
    }

    @Test("a name beyond ASCII is asked for in its other form (RFC 5891)")
    func internationalized() {
        #expect(asciiDomain("Bücher.Example") == "xn--bcher-kva.example")
        #expect(asciiDomain("Mail.Example.") == "mail.example")
        for wrong in ["", "a..b", "a b.example", "x@y", String(repeating: "a", count: 64) + ".example"] {
            #expect(asciiDomain(wrong) == nil)
        }
    }

    private func read(_ upstream: String, _ rest: String = "") -> Configuration.LoadResult {
        let text = """
            { node: { name: "a" }, smtp: { hostname: "relay.example", postmaster: "p@example", relayFrom: [],
              listeners: [{ address: "127.0.0.1:2525" }] }, upstreams: [{ name: "direct", type: "mx" \(upstream) }] \(rest) }
            """
        return Configuration.read(Array(text.utf8))
    }

    @Test("an upstream of type mx needs no address, and the DNS may be another than the system's")
    func configuration() throws {
        let reading = read(
            ", port: 2500, maximumConnectionsPerDomain: 3",
            ", dns: { servers: [\"127.0.0.1:53\", \"::1\"], trustAnchorFile: \"/keys\" }")
        let configuration = try #require(reading.configuration, "\(reading.errors)")
        let upstream = configuration.upstreams[0]
        #expect(upstream.kind == .mx && upstream.port == 2500 && upstream.maximumConnectionsPerDomain == 3)
        #expect(upstream.maximumConnections == 200)
        #expect(configuration.dns.settings.servers.map(\.description) == ["127.0.0.1:53", "[::1]:53"])
        #expect(configuration.dns.settings.trustAnchorFile == "/keys" && configuration.dns.isValidationDemanded)
    }

    @Test(
        "what contradicts direct delivery is told by path",
        arguments: [
            (", address: [\"a:25\"]", "", "upstreams[0].address"), (", port: 0", "", "upstreams[0].port"),
            (", sourceAddresses: [{ helo: \"a.example\" }]", "", "upstreams[0].sourceAddresses[0]"),
            (", sourceAddresses: [{ address: \"::1\", helo: \"a b\" }]", "", "upstreams[0].sourceAddresses[0].helo"),
            (", blocklists: [\"spamhaus\"]", "", "upstreams[0].blocklists[0]"),
            (", serverName: \"a\"", "", "upstreams[0].serverName"),
            (", authenticationWithoutTls: true", "", "upstreams[0].authenticationWithoutTls"),
            ("", ", dns: { servers: [\"ns.example\"] }", "dns.servers[0]"),
        ])
    func contradictions(upstream: String, rest: String, path: String) {
        #expect(read(upstream, rest).errors.map(\.path) == [path])
    }
}
