import Primitives
import TestSupport
import Testing

@testable import SMTP

private let time = WallTime(milliseconds: 1_795_521_871_000)

/// Keys are made once: an RSA key takes its time.
private let rsa = SigningKey.generate(.rsa)
private let ed25519 = SigningKey.generate(.ed25519)

private func keys(_ domain: String = "example.net") throws -> DomainKeys {
    DomainKeys([
        DomainKey(domain: domain, selector: "r", key: try #require(rsa)),
        DomainKey(domain: domain, selector: "e", key: try #require(ed25519)),
    ])
}

private let message = """
    From: Ann <ann@example.net>\r
    To: bob@example.org,\r
    \tcarl@example.org\r
    Subject: Dots\r
    \r
    ..one  two \r
    \r
    three\r
    \r
    \r

    """

private func canonical(_ pieces: [String]) -> String {
    var body = RelaxedBodyCanonicalizer()
    var text: [UInt8] = []
    for piece in pieces { Array(piece.utf8).withUnsafeBytes { body.append($0) { text.append(contentsOf: $0) } } }
    body.finish { text.append(contentsOf: $0) }
    return String(decoding: text, as: UTF8.self)
}

/// The value of one tag, without white space.
private func tag(_ name: String, of field: some StringProtocol) -> String? {
    let value = field.drop { $0 != ":" }.dropFirst()
    let tags = value.split(separator: ";").map { tag in String(tag.filter { !$0.isWhitespace }) }
    return tags.first { $0.hasPrefix(name + "=") }.map { String($0.dropFirst(name.count + 1)) }
}

private func signatures(_ text: String, _ keys: DomainKeys, prefix: String = "", cut: Int = .max) -> [String] {
    var digest = DKIMSigningInput(keys)
    var rest = Array(text.utf8)[...]
    while rest.count > cut {
        digest.append(Array(rest.prefix(cut)))
        rest = rest.dropFirst(cut)
    }
    digest.appendLast(Array(rest))
    guard case .signable(let message) = digest.end(behind: Array(prefix.utf8)) else { return [] }
    let fields = String(decoding: message.signatures(at: time), as: UTF8.self)
    return fields.replacing("\r\n\t", with: " ").split(separator: "\r\n").map(String.init)
}

@Suite("DKIM signatures", .timeLimited)
struct DKIMTests {
    @Test(
        "RFC 6376 §3.4.4: a relaxed body has no white space at the ends of lines, and no empty lines at its end",
        arguments: [
            (" C \r\nD \t E\r\n\r\n\r\n", " C\r\nD E\r\n"), ("", ""), ("\r\n", ""), (" \t\r\n\r\n", ""), ("a", "a\r\n"),
            ("a \r\n", "a\r\n"), ("a\r\n\r\nb\r\n", "a\r\n\r\nb\r\n"), ("..\r\n...\r\n", ".\r\n..\r\n"),
            (".. x\r\n", ". x\r\n"), ("a.\r\n", "a.\r\n"), ("a\rb\r\n", "a\rb\r\n"), ("a \r\r\n", "a \r\r\n"),
            ("a\nb\r\n", "a\nb\r\n"), ("a\r", "a\r\r\n"),
        ])
    func body(wire: String, expected: String) {
        #expect(canonical([wire]) == expected)
        #expect(canonical(wire.unicodeScalars.map { String($0) }) == expected)
    }

    @Test(
        "a random body has the same form whole as byte by byte",
        arguments: 1...scaled(2, full: 20) as ClosedRange<UInt64>)
    func randomBody(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let parts = [
            " ", " ", "\t", "\r\n", "\r\n", "\r", "\n", ".", "\u{1}", "a", String(repeating: "word ", count: 60),
        ]
        for _ in 0..<50 {
            let wire = (0..<40).map { _ in parts[Int.random(in: parts.indices, using: &random)] }.joined()
            #expect(canonical([wire]) == canonical(wire.unicodeScalars.map { String($0) }), "\(wire.debugDescription)")
        }
    }

    @Test("empty lines that turn out to count are handed on piece by piece")
    func longRun() {
        var body = RelaxedBodyCanonicalizer()
        var count = 0
        var largest = 0
        let lines = Array(String(repeating: "\r\n", count: 20_000).utf8) + [0x78]
        lines.withUnsafeBytes {
            body.append($0) { piece in
                count += piece.count
                largest = max(largest, piece.count)
            }
        }
        #expect(count == 40_001)
        #expect(largest <= 4096)
    }

    @Test("RFC 6376 §3.4.2: a relaxed field is unfolded, and has no white space around its colon")
    func field() {
        var header = SignedFieldCollector()
        let wire = Array("Subject: X\r\nTO : Y\t\r\n\tZ  \r\nX-Other: 1\r\n 2\r\ncc:\r\n\r\n".utf8)
        #expect(wire.withUnsafeBytes { header.consume($0) } == .body(from: wire.count, line: []))
        #expect(header.fields.map { String(decoding: $0.field.text, as: UTF8.self) } == ["subject:X", "to:Y Z", "cc:"])
    }

    @Test(
        "the author's domain is that of the first mailbox in From",
        arguments: [
            ("ann@Example.NET", "example.net"), ("\"ann@evil.example\" <ann@example.net>", "example.net"),
            ("ann@evil.example <ann@example.net>", "example.net"),
            ("Ann (ann@evil.example) <ann@example.net>", "example.net"),
            ("\"a\\\"b@c\" <\"x@y\"@example.net>", "example.net"),
            ("Staff: ann@example.net, bob@example.org;", "example.net"),
            ("<@a.example,@b.example:ann@example.net>", "example.net"), ("Ann, ann@example.net", "example.net"),
            ("ann @ example.net (a (nested) one)", "example.net"), ("Ann", nil), ("", nil), ("ann@", nil),
            ("(a@b)", nil), ("B <b@bank.example> <a@shop.example>", "bank.example"),
            ("ann@Bücher.example", "xn--bcher-kva.example"),
        ])
    func author(from: String, domain: String?) {
        #expect(Originators(ofStuffed: Array("From: \(from)\r\n".utf8)).authorDomain == domain)
    }

    @Test("a domain's own keys sign, or those of the nearest domain above that signs subdomains")
    func choice() throws {
        let key = try #require(ed25519)
        var parent = DomainKey(domain: "example.net", selector: "p", key: key)
        parent.signsSubdomains = true
        let own = DomainKey(domain: "own.example.net", selector: "o", key: key)
        let alone = DomainKey(domain: "example.org", selector: "a", key: key)
        let keys = DomainKeys([parent, own, alone])
        func selectors(_ domain: String) -> [String] { keys.keys(for: domain).map(\.selector) }
        #expect(selectors("example.net") == ["p"])
        #expect(selectors("a.b.example.net") == ["p"])
        #expect(selectors("own.example.net") == ["o"])
        #expect(selectors("a.own.example.net") == ["p"])
        #expect(selectors("example.org") == ["a"])
        #expect(selectors("a.example.org") == [])
        #expect(selectors("badexample.net") == [])
        #expect(selectors("net") == [])
    }

    @Test("each key of the domain signs; the same message has the same signatures, however it arrives")
    func pieces() throws {
        let keys = try keys()
        let whole = signatures(message, keys)
        #expect(whole.map { tag("a", of: $0) } == ["rsa-sha256", "ed25519-sha256"])
        #expect(whole.map { tag("s", of: $0) } == ["r", "e"])
        #expect(whole.allSatisfy { tag("d", of: $0) == "example.net" && tag("c", of: $0) == "relaxed/relaxed" })
        for cut in [1, 2, 3, 7, 50] { #expect(signatures(message, keys, cut: cut) == whole) }
        #expect(keys.signatures(of: Array(message.utf8), at: time).split(separator: 0x0a).allSatisfy { $0.count <= 79 })
    }

    @Test("RFC 6376 §8.15: each field is listed once more than it is there, and a body's length never")
    func oversigned() throws {
        let signature = try #require(signatures(message, try keys()).first)
        #expect(tag("h", of: signature) == "from:from:reply-to:subject:subject:to:to:cc")
        #expect(tag("l", of: signature) == nil)
        let prefix = "Received: from x by y\r\nDate: Tue, 24 Nov 2026 12:04:31 +0000\r\nMessage-ID: <a@b>\r\n"
        let added = try #require(signatures(message, try keys(), prefix: prefix).first)
        #expect(tag("h", of: added) == "from:from:reply-to:subject:subject:to:to:cc:date:date:message-id:message-id")
    }

    @Test("fields that an upstream replaces are left out on request")
    func left() throws {
        var key = DomainKey(domain: "example.net", selector: "e", key: try #require(ed25519))
        key.unsignedFields = ["date", "reply-to"]
        let signature = try #require(signatures("Date: x\r\n" + message, DomainKeys([key])).first)
        #expect(tag("h", of: signature) == "from:from:subject:subject:to:to:cc")
    }

    @Test("an empty body has the hash of nothing")
    func emptyBody() throws {
        for text in ["From: a@example.net\r\n", "From: a@example.net\r\n\r\n", "From: a@example.net\r\n\r\n \r\n\r\n"] {
            let signature = try #require(signatures(text, try keys()).first)
            #expect(tag("bh", of: signature) == "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=")
        }
    }

    @Test("a line that is no field begins the body")
    func noEmptyLine() throws {
        let text = "From: a@example.net\r\nno field\r\nSubject: no field either\r\n"
        let whole = signatures("From: a@example.net\r\n\r\nno field\r\nSubject: no field either\r\n", try keys())
        for cut in [1, 25, 1000] { #expect(signatures(text, try keys(), cut: cut) == whole) }
    }

    @Test("what has no author of ours, several From fields or an endless header is not signed")
    func unsigned() throws {
        let keys = try keys()
        #expect(signatures(message.replacing("@example.net", with: "@example.com"), keys) == [])
        #expect(signatures("Subject: none\r\n\r\nbody\r\n", keys) == [])
        #expect(signatures("no header\r\n", keys) == [])
        #expect(signatures("", keys) == [])
        #expect(signatures("From: eve@example.com\r\n" + message, keys) == [])
        #expect(signatures("From: bob@example.net\r\n" + message, keys) == [])
        let long = String(repeating: " <somebody.or.other@example.org>,\r\n", count: 10_000)
        #expect(signatures("Cc:\(long)" + message, keys) == [])
    }

    @Test("a key is written so that it can be read; an Ed25519 key has a short record")
    func keyFile() throws {
        for key in [try #require(rsa), try #require(ed25519)] {
            let read = try SigningKey(pem: key.pem)
            #expect(read == key)
            #expect(read.sign([1, 2, 3]) == key.sign([1, 2, 3]))
        }
        #expect(KeyRecord(try #require(ed25519)).text.count == 66)
    }

    @Test("keys that no receiver takes are refused with the reason", arguments: refusedKeys)
    func refused(pem: String, reason: String) {
        let error = #expect(throws: SigningKey.InvalidKeyError.self) { try SigningKey(pem: Array(pem.utf8)) }
        #expect(error?.description.contains(reason) == true)
    }
}

private let refusedKeys = [
    ("", "contains no private key"),
    ("ssh-ed25519 AAAA", "contains no private key"),
    (
        """
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg9jmHBIVWNjLmbvGH
        r+u7sQEJNihDC6UMBhJ+dAaavS+hRANCAARkwXMPSJ8ytgRe6cM97wNc6sIu+e0M
        EVomnl1CRqJpnSbd3my9GYYUkgGhHvZCE84a+uZB1sqOORAzm1C/hYFO
        -----END PRIVATE KEY-----
        """, "type EC"
    ),
    (
        """
        -----BEGIN ENCRYPTED PRIVATE KEY-----
        MIGbMFcGCSqGSIb3DQEFDTBKMCkGCSqGSIb3DQEFDDAcBAiUt4t8kZE1KAICCAAw
        DAYIKoZIhvcNAgkFADAdBglghkgBZQMEASoEENAlkWNBc8WdFH7PtNP4pmYEQK0V
        BXU/IwLxeZAHN68DJM+pLSenaMjvWyA9YRLHsHaB8KvlYbaxjgUfWbtxxuF4UGbD
        AszjR7CGfZsm3VzRJWU=
        -----END ENCRYPTED PRIVATE KEY-----
        """, "encrypted"
    ),
    (
        """
        -----BEGIN PRIVATE KEY-----
        MIIBVQIBADANBgkqhkiG9w0BAQEFAASCAT8wggE7AgEAAkEAv7YeUQFJHBlfYKit
        LMfmfLKQ9UWcUGpbbzPXVTwEbUzCdd/+nkmXUlOzk5+IcWL3LaQfUOk3H2SOYwHt
        DXHbEwIDAQABAkEAlgzWN7LY5TxasY30VUt09H7TBJZiXXKRdD1QOi9Ki7ygFwqN
        U7j46YiuiyuDohXn6kkfKwNBny8HwEVmDQXceQIhAOz8hyaZFPuTl73ug9ZrbwyI
        x9GMsobN5iY6aHECWnNdAiEAzxevXxad3/iPF6hXhn77BLWslwzAfWkcl/u8rsCL
        kS8CIQCkS9J6zOhCHam2kHQwJB1B6FX3jf56/KYRXK7pogMJNQIgVl7VeH4RSCj9
        XOuL3X82J+exXKon2eYt08FdFzEcxGcCIGayS43hXt412YDUf8f/UEVGFDtAfUJc
        Xt1QTgTTgl5k
        -----END PRIVATE KEY-----
        """, "512 bits"
    ),
]
