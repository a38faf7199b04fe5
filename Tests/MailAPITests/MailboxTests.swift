import TestSupport
import Testing

@testable import MailAPI

@Suite("Lists of mailboxes in requests", .timeLimited)
struct MailboxTests {
    @Test(
        "a name is all that precedes the angle brackets",
        arguments: [
            (#", a@x.test,, "B, \"<b>\"" <b@x.test> ,"#, ["|a@x.test", #"B, "<b>"|b@x.test"#]),
            ("Bob  (Sales, <EU>) <b@x.test>", ["Bob  (Sales, <EU>)|b@x.test"]),
            ("a@x.test (Ann, A.), <@r.test,@s.test:b@x.test>", ["|a@x.test", "|b@x.test"]),
            ("team: A <a@x.test>, b@x.test;, nobody:;", ["team: A|a@x.test", "|b@x.test"]),
            ("=?utf-8?q?J=C3=BCrgen?= <j@x.test", ["Jürgen|j@x.test"]), ("Bob :( <b@x.test>", ["|b@x.test"]),
            ("x@[a,<b>] <b@x.test>", ["x@[a,<b>]|b@x.test"]), (" , ", []),
            ("<a@x.test (>), b@x.test", ["|a@x.test", "|b@x.test"]),
            ("A <a@x.test (>)>, <@r.test,@s.test:b@x.test>", ["A|a@x.test", "|b@x.test"]),
        ])
    func accepted(text: String, expected: [String]) throws {
        #expect(try Mailbox.parseList(text, "to").map { "\($0.name)|\($0.address)" } == expected)
    }

    @Test(
        "what a header field would tolerate is rejected",
        arguments: [
            "a@x.test; b@x.test", "<a@x.test> <b@x.test>", "a@x.test, (nobody)", "a@x.test, <>",
            "a@x.test (Ann, b@x.test", "Smith, Ann <a@x.test>",
        ])
    func rejected(text: String) {
        #expect(throws: RequestError.self) { try Mailbox.parseList(text, "to") }
    }

    @Test("the limit on length applies to each mailbox")
    func length() throws {
        let longest = "a@x.test" + String(repeating: " ", count: 8192 - 8)
        #expect(try Mailbox.parseList("\(longest),\(longest)", "to").count == 2)
        #expect(throws: RequestError.self) { try Mailbox.parseList("\(longest) ,b@x.test", "to") }
    }
}
