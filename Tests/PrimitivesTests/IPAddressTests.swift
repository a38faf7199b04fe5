import Primitives
import TestSupport
import Testing

@Suite(.timeLimited)
struct IPAddressTests {
    @Test(
        "a range holds what its prefix says",
        arguments: [
            ("10.0.0.0/8", "10.255.0.1", true), ("10.0.0.0/8", "11.0.0.1", false), ("127.0.0.1", "127.0.0.1", true),
            ("127.0.0.1", "127.0.0.2", false), ("0.0.0.0/0", "203.0.113.9", true), ("0.0.0.0/0", "::1", false),
            ("2001:db8::/32", "2001:db8:ffff::1", true), ("2001:db8::/32", "2001:db9::1", false),
            ("2001:db8::/96", "2001:db8::ffff:1", true), ("2001:db8::/96", "2001:db8::1:0:1", false),
            ("::1/128", "::1", true), ("::/0", "fe80::1", true), ("fe80::%eth0/10", "fe80::1%eth1", true),
        ])
    func ranges(range: String, address: String, holds: Bool) throws {
        let range = try #require(AddressRange(range))
        #expect(range.contains(try #require(IPAddress(withoutInterface: address))) == holds)
    }

    @Test("a range that is none is refused", arguments: ["10.0.0.0/33", "::1/129", "10.0.0.0/", "10.0.0.0/x", "ten/8"])
    func noRange(text: String) {
        #expect(AddressRange(text) == nil)
    }

    @Test(
        "a client's address is read with its port or without",
        arguments: [
            ("10.0.3.9:51422", "10.0.3.9"), ("10.0.3.9", "10.0.3.9"), ("[2001:db8::7]:25", "2001:db8::7"),
            ("2001:db8::7", "2001:db8::7"), ("[fe80::1%eth0]:25", "fe80::1"), ("unix", nil), ("", nil), ("[", nil),
        ])
    func clients(text: String, expected: String?) {
        #expect(IPAddress(client: text)?.description == expected)
    }

    @Test("an IPv4 address has an IPv6 form, and that one an IPv4 form (RFC 4291 §2.5.5.2)")
    func forms() throws {
        let four = try #require(IPAddress(withoutInterface: "192.0.2.1"))
        #expect(four.ipv4MappedCounterpart?.description == "::ffff:192.0.2.1")
        #expect(four.ipv4MappedCounterpart?.ipv4MappedCounterpart == four)
        #expect(IPAddress(withoutInterface: "2001:db8::1")?.ipv4MappedCounterpart == nil)
    }
}
