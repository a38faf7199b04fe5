import LoadGenerator
import TestSupport
import Testing

@testable import Commands

@Suite("The options of send and sink", .timeLimited)
struct LoadOptionsTests {
    private func send(_ line: String) throws -> SendOptions {
        try SendOptions(Arguments(line.split(separator: " ").map(String.init), loadGeneratorCommands[0].options))
    }

    @Test("--for lifts the count, which limits the sessions, and a bare rate is per second")
    func load() throws {
        let timed = try send("--for=365d --sessions 5 --rate 200 --to a --to b --resend-unanswered")
        #expect(timed.messageCount == .max && timed.sessionCount == 5 && timed.messagesPerSecond == 200)
        #expect(timed.to == ["a", "b"] && timed.shouldRetry)
        let counted = try send("--count 2 --sessions 5 --rate 120/m --size 1KiB --first 0")
        #expect(counted.sessionCount == 2 && counted.messagesPerSecond == 2 && counted.messageSize == 1024)
    }

    @Test(
        "wrong values are usage errors",
        arguments: [
            "word", "--count 0", "--size 4GiB", "--timeout 366d", "--rate fast", "--run a-b", "--tls --starttls",
            "--pipelining on", "--user ann", "--server 127.0.0.1",
        ])
    func usage(line: String) { #expect(throws: UsageError.self) { try send(line) } }
}
