import SMTP
import TestSupport
import Testing

@Suite("The receiver's header fields", .timeLimited)
struct DeliveredHeaderTests {
    private func header(results: [String], _ others: String...) -> DeliveredHeader {
        DeliveredHeader(
            Array((results.map { "Authentication-Results: \($0)" } + others).map { $0 + "\r\n" }.joined().utf8))
    }

    @Test func results() {
        let cases = [
            (["mx.example.net; dkim=fail; dkim=pass (2048; ok);\r\n\tspf=SoftFail; dmarc=pass"], "softfail pass pass"),
            (
                [
                    "spf=pass (sender IP is ) smtp.mailfrom=a.com; b.com; dkim=none;b.com; dmarc=bestguesspass header.from=;"
                ],
                "pass none bestguesspass"
            ),
            (
                ["bimi.example.net; bimi=none", "dmarc.example.net; dmarc=fail", "spf.example.net; spf=pass"],
                "pass - fail"
            ),
            (["mx.example.net; spf=pass", "relay.example.org; dmarc=fail"], "pass - -"),
            (["spf=pass", "dkim=none; dmarc=fail"], "pass - -"),
            (["mx.example.net; arc=pass (i=1; dmarc=fail)"], "- - -"),
        ]
        for (fields, expected) in cases {
            let found = ["spf", "dkim", "dmarc"].map { header(results: fields).authenticationResult(of: $0) ?? "-" }
            #expect(found.joined(separator: " ") == expected)
        }
        #expect(header(results: ["relay; dmarc=fail"]).authenticationResult(of: "dmarc", by: "mx") == nil)
    }

    @Test("a report is authentic only if the receiver vouches for the mail system's own address")
    func verifiedOrigin() {
        let (daemon, pass) = ("Mailer <Daemon@example.com>", "dmarc=pass header.from=example.com")
        let cases = [
            (daemon, ["mx; \(pass)"], true), (daemon, ["mx; dkim=pass header.i=@example.com"], true),
            (daemon, [], false),
            (daemon, ["mx; dmarc=fail", "mx; \(pass)"], false), (daemon, ["other; \(pass)"], false),
            (daemon, ["mx; dkim=pass header.d=example.org"], false),
            (daemon, [#"mx; spf=pass (domain of "); \#(pass) ("@example.org)"#], false),
            (daemon, [#"mx; spf=pass smtp.mailfrom="; \#(pass) "@example.org"#], false),
            (#""daemon@example.com" <ann@example.com>"#, ["mx; \(pass)"], false),
            ("\(daemon)\r\nFrom: ann@example.com", ["mx; \(pass)"], false),
        ]
        for (from, fields, expected) in cases {
            let isAuthentic = header(results: fields, "From: \(from)").isAuthentic(
                .verified(author: "daemon@example.com", server: "mx"))
            #expect(isAuthentic == expected, "\(from) \(fields)")
        }
    }

    @Test func exchangeOrigin() {
        let system = "MicrosoftExchange329e71ec88ae4615bbc36ab6ce41109e"
        for (sender, mark, expected) in [
            (system, "Internal", true), (system, "Anonymous", false), ("ann", "Internal", false),
        ] {
            let header = header(
                results: [], "From: <\(sender)@example.com>", "X-MS-Exchange-Organization-AuthAs: \(mark)")
            #expect(header.isAuthentic(.exchange) == expected)
        }
    }
}
