import HTTP
import Primitives
import TestSupport
import Testing

@Suite("X-Forwarded-For", .timeLimited)
struct ForwardedClientTests {
    private func client(from peer: String, _ fields: String...) -> String {
        var request = HTTPRequest(method: "GET", path: "/")
        (request.clientAddress, request.headers) = (peer, fields.map { ("x-forwarded-FOR", $0) })
        return request.clientAddress(behind: ["10.0.0.0/24"].compactMap(AddressRange.init))
    }

    @Test("the client is the last address that is not a proxy")
    func chains() {
        #expect(client(from: "10.0.0.1") == "10.0.0.1")
        #expect(client(from: "10.0.0.1", "192.0.2.1:4711, 10.0.0.2") == "192.0.2.1")
        #expect(client(from: "::ffff:10.0.0.1", "[2001:db8::7]:80", "10.0.0.2") == "2001:db8::7")
        #expect(client(from: "10.0.0.1", "192.0.2.1, hidden") == "unknown")
    }

    @Test("nothing that a client writes changes its address")
    func forgery() {
        var random = SeededRandom(seed: 1)
        let pieces = ["10.0.0.3", "192.0.2.9", "::1", ",", " ", "[", "]", ":", "%", "\"", "\u{600}", "\u{301}"]
        for _ in 0..<2000 {
            let forged = (0..<random.next() % 8).compactMap { _ in pieces.randomElement(using: &random) }.joined()
            #expect(client(from: "192.0.2.1", forged) == "192.0.2.1")
            #expect(client(from: "10.0.0.1", forged + ",192.0.2.1") == "192.0.2.1")
            #expect(client(from: "10.0.0.1", forged, "192.0.2.1") == "192.0.2.1")
        }
    }
}
