import SMTP
import TestSupport
import Testing

@Suite("MTA-STS policies", .timeLimited)
struct STSPolicyTests {
    private func policy(_ text: String) -> STSPolicy? { STSPolicy(file: Array(text.utf8)) }

    @Test("the policy of RFC 8461 §3.2 is read, with either line end")
    func example() {
        let lines = [
            "version: STSv1", "mode: enforce", "mx: mail.example.com", "mx: *.Example.net", "mx: backupmx.example.com",
            "max_age: 604800",
        ]
        for end in ["\r\n", "\n"] {
            let policy = policy(lines.joined(separator: end))
            #expect(policy?.mode == .enforce && policy?.maximumAge == .seconds(604_800))
            #expect(policy?.mxPatterns == ["mail.example.com", "*.example.net", "backupmx.example.com"])
        }
    }

    @Test(
        "what is no policy is none",
        arguments: [
            "", "version: STSv1\nmode: enforce\nmax_age: 60", "version: STSv2\nmode: none\nmax_age: 60",
            "version: STSv1\nmode: strict\nmx: a.example\nmax_age: 60", "version: STSv1\nmode: enforce\nmx: a.example",
            "version: STSv1\nmode: enforce\nmx: a.example\nmax_age: -1", "<html>not found</html>",
        ])
    func malformed(text: String) { #expect(policy(text) == nil) }

    @Test("a policy lasts a year at most (§3.2), and needs no host when it demands nothing")
    func bounds() {
        #expect(policy("version: STSv1\nmode: none\nmax_age: 4000000000")?.maximumAge == .seconds(31_557_600))
    }

    @Test(
        "a star stands for one label (§4.1)",
        arguments: [
            ("mail.example.com", true), ("a.example.net", true), ("a.b.example.net", false), ("example.net", false),
            (".example.net", false), ("xmail.example.com", false), ("", false),
        ])
    func names(host: String, isNamed: Bool) {
        let policy = STSPolicy(
            mode: .enforce, mxPatterns: ["mail.example.com", "*.example.net"], maximumAge: .seconds(60))
        #expect(policy.permitsHost(host) == isNamed)
    }

    @Test(
        "the record's id tells a new version (§3.1)",
        arguments: [
            (["v=STSv1; id=20160831085700Z;"], "20160831085700Z"), (["other", "v=STSv1;id=a1"], "a1"),
            (["v=STSv1; id=1", "v=STSv1; id=2"], nil), (["v=STSv1;"], nil), (["v=STSv1; id=a-b"], nil),
            (["v=STSv12; id=1"], nil), ([], nil),
        ] as [([String], String?)])
    func identifier(records: [String], id: String?) {
        #expect(STSPolicy.identifier(in: records.map { Array($0.utf8) }) == id)
    }
}
