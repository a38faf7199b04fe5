import TestSupport
import Testing

@testable import SMTP

@Suite("The author of a message", .timeLimited)
struct FromAddressHasherTests {
    private func author(_ header: String) -> UInt32 {
        var collector = ContentCollector(maximumSize: 10_000)
        var content: [UInt8] = []
        _ = Array("\(header)\r\n\r\nHello\r\n.\r\n".utf8).withUnsafeBytes { collector.feed($0, into: &content) }
        return collector.result.authorHash
    }

    @Test(
        "only the address counts",
        arguments: [
            "From: News <NEWS@example.com>", "from: \"A \\\" <b>\" <news@example.com> x",
            "From: C+D\r\n <news+42@example.com>", "From: news@example.com (for (dear) <Ann>)",
            "From: news@example.com\r\nTo: ann@example.net,\r\n bob@example.net",
        ])
    func spellings(header: String) { #expect(author(header) == author("From: news@example.com")) }

    @Test("other addresses are other authors")
    func others() {
        #expect(author("From: Shop <login@example.com>") != author("From: Shop <news@example.com>"))
        #expect(author("From: news+1@example.org") != author("From: news+1@example.com"))
        #expect(author("Subject: no author") == 0)
    }
}
