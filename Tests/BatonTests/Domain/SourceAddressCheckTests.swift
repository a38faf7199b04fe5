import AdminTypes
import Primitives
import SenderDomains
import TestSupport
import Testing

@Suite("checks of a source address", .timeLimited)
struct SourceAddressCheckTests {
    private static let pointer = "7.113.0.203.in-addr.arpa PTR out.example.net"

    private func check(_ lines: [String], of address: String = "203.0.113.7") throws -> SourceAddressCheck {
        SourceAddressCheck(try #require(IPAddress(address)), lookUp: Zone(lines: lines).lookUp)
    }

    @Test(
        "reverse DNS must resolve back",
        arguments: [
            ([pointer, "out.example.net A 203.0.113.7"], ExaminationAnswer.Result.pass), ([], .fail),
            ([pointer, "out.example.net A 203.0.113.8"], .fail), ([pointer, "out.example.net SERVFAIL"], .warn),
            (["7.113.0.203.in-addr.arpa PTR vm.example.org", "vm.example.org A 203.0.113.7"], .warn),
        ])
    func reverse(lines: [String], result: ExaminationAnswer.Result) async throws {
        #expect(try await check(lines).reverseDNSFinding(helos: ["Out.example.net"]).result == result)
    }

    @Test("an IPv6 address is looked up by its nibbles")
    func version6() async throws {
        let name = "1." + String(repeating: "0.", count: 23) + "8.b.d.0.1.0.0.2.ip6.arpa"
        let check = try check(["\(name) PTR out.example.net", "out.example.net AAAA 2001:db8::1"], of: "2001:db8::1")
        #expect(await check.reverseDNSFinding(helos: ["out.example.net"]).result == .pass)
    }

    @Test(
        "a list that refuses the resolver, or lists everything, proves nothing",
        arguments: [
            (["2.0.0.127.bl.example A 127.0.0.2"], ExaminationAnswer.Result.pass), ([], .warn),
            (["7.113.0.203.bl.example A 127.0.0.4"], .fail), (["7.113.0.203.bl.example A 127.255.255.254"], .warn),
            (["7.113.0.203.bl.example A 127.0.0.2", "1.0.0.127.bl.example A 127.0.0.2"], .warn),
        ])
    func listing(lines: [String], result: ExaminationAnswer.Result) async throws {
        #expect(try await check(lines).blocklistFinding(in: "bl.example").result == result)
    }

    @Test("SPF of the EHLO name counts if there is a record")
    func policy() async throws {
        #expect(try await check([]).spfFinding(of: "out.example.net") == nil)
        for (terms, result) in [("-all", ExaminationAnswer.Result.fail), ("ip4:203.0.113.7 -all", .pass)] {
            #expect(
                try await check(["out.example.net TXT v=spf1 \(terms)"]).spfFinding(of: "out.example.net")?.result
                    == result)
        }
    }
}
