import Authentication
import Node
import Primitives
import SMTP
import Synchronization
import TestSupport
import Testing

@testable import Configuration
@testable import EventLoop
@testable import Relay
@testable import Submission

/// Mail that applications hand in by HTTP, from where it leaves HTTP.
@Suite("Requested mail", .timeLimited)
struct RequestedMailTests {
    private static let text = "From: a@example.com\r\nBcc: secret@example.net\r\nSubject: x\r\n\r\nHello\r\n"

    private func mail(
        _ identity: RequestedMail.RetryIdentity, senders: [String] = ["example.com"], to: [String] = ["b@example.net"],
        text: String = RequestedMailTests.text, messagesPerHour: Int? = nil
    ) -> RequestedMail {
        let ann = Address(parsed: Array("a@example.com".utf8))
        let envelope = Envelope(reversePath: ann, recipients: to.map { Address(parsed: Array($0.utf8)) })
        var key = SendingKey(
            name: "shop", secret: "a secret of the shop", accessKeyID: nil, senders: senders, by: "", at: Clock.wall())
        key.messagesPerHour = messagesPerHour
        let pieces = PieceSource(text)
        return RequestedMail(
            envelope, key: key, originators: Originators(ofStuffed: []), client: "127.0.0.1", retryIdentity: identity
        ) { pieces.next() }
    }

    @Test("it is delivered without its Bcc field, and a request that names itself is answered again")
    func named() async throws {
        try await withNode { _, _, runner, sink in
            let first = await runner.handle.pipeline.submit(mail(.idempotencyKey([1], digest: [1])))
            guard case .queued(let id) = first.answer else { throw TestFailure("\(first.answer)") }
            #expect(first.messageIDHeader == "<\(id)@example.com>")
            let again = await runner.handle.pipeline.submit(
                mail(.idempotencyKey([1], digest: [1]), text: "From: a@example.com\r\n\r\nother\r\n"))
            #expect(again.answer.id == id && again.messageIDHeader == first.messageIDHeader)
            try await until("it arrives") { sink.count == 1 }
            let message = try #require(sink.messages.first)
            #expect(message.sender == "a@example.com" && !message.text.contains("secret@example.net"))
            #expect(message.text.contains("with HTTP") && message.text.hasSuffix("\r\n\r\nHello\r\n"))
        }
    }

    @Test("of two equal requests without a name both are sent, unless the first answer was lost")
    func unnamed() async throws {
        try await withNode { _, _, runner, sink in
            let first = await runner.handle.pipeline.submit(mail(.digest([1])))
            let second = await runner.handle.pipeline.submit(mail(.digest([1])))
            #expect(first.answer.id != second.answer.id)
            guard case .queued(let id) = second.answer else { throw TestFailure("\(second.answer)") }
            await runner.handle.pipeline.reportLostResponse(for: [id])
            #expect(await runner.handle.pipeline.submit(mail(.digest([1]))).answer.id == id)
            try await until("both arrive") { sink.count == 2 }
        }
    }

    @Test(
        "a repeated request whose answer was lost counts once for the key's limits, and is answered when they are reached"
    )
    func countedOnce() async throws {
        try await withNode { _, _, runner, sink in
            func submit(_ number: UInt8) async -> SubmissionAnswer {
                await runner.handle.pipeline.submit(mail(.digest([number]), messagesPerHour: 4)).answer
            }
            let first = try #require(await submit(1).id)
            await runner.handle.pipeline.reportLostResponse(for: [first])
            #expect(await submit(1).id == first)
            // All of these or none: the first of them is known.
            var all = [1, 2, 3].map { mail(.digest([$0]), messagesPerHour: 4) }
            #expect(await runner.handle.pipeline.admit(&all) == nil)
            var ids: [MessageID?] = []
            for mail in all { ids.append(await runner.handle.pipeline.submit(mail).answer.id) }
            #expect(ids[0] == first && Set(ids).count == 3 && !ids.contains(nil))
            let last = try #require(await submit(4).id)
            #expect(await submit(4).id == nil, "a fifth message")
            await runner.handle.pipeline.reportLostResponse(for: [last])
            #expect(await submit(4).id == last)
            #expect(await submit(5).id == nil)
            try await until("each arrives once") { sink.count == 4 }
        }
    }

    @Test("a key sends as its own senders alone, and keeps to the limits of the configuration")
    func refusals() async throws {
        try await withNode({ $0.smtp.maximumRecipients = 2 }) { _, _, runner, sink in
            func reply(_ mail: RequestedMail) async -> Int? {
                guard case .refused(let reply) = await runner.handle.pipeline.submit(mail).answer else { return nil }
                return reply.code
            }
            #expect(await reply(mail(.digest([1]), senders: ["other.example"])) == 553)
            #expect(await reply(mail(.digest([1]), to: ["b@x.example", "c@x.example", "d@x.example"])) == 550)
            var later = mail(.digest([1]))
            later.envelope.options.hold = .until(Clock.wall() + .days(400))
            #expect(await reply(later) == 501)
            later.envelope.options.hold = .interval(400 * 86_400)
            #expect(await reply(later) == 501)
            #expect(sink.count == 0)
        }
    }

    @Test("what is rewritten holds for SMTP and HTTP alike, and what is long is changed too")
    func rewriting() async throws {
        let text = """
            { node: { name: "a" }, smtp: { hostname: "r.example", listeners: [{ address: "0.0.0.0:2525" }], relayFrom: ["::1"] },
              upstreams: [{ name: "own", address: ["10.0.1.5:25"] }],
              rewrite: [{ sender: "example.com", envelopeSender: "bounces@example.com", from: "Jörg <shop@example.com>",
                replyTo: "help@example.com", add: { "X-Campaign": "spring" }, remove: ["X-Mailer"] }] }
            """
        let rewrites = try #require(Configuration.read(Array(text.utf8)).configuration).rewrites
        let body = String(repeating: "0123456789\r\n", count: 100_000)
        try await withNode({ $0.rewrites = rewrites }) { loop, address, runner, sink in
            _ = await runner.handle.pipeline.submit(mail(.digest([1])))
            let client = try await TestClient(address, on: loop)
            try await client.begin()
            let content = "From: a@example.com\r\nX-Mailer: y\r\n\r\n\(body)"
            #expect(try await client.send(Array(content.utf8)).hasPrefix("250"))
            try await until("both arrive") { sink.count == 2 }
            for message in sink.messages {
                #expect(message.sender == "bounces@example.com")
                let head = message.text.prefix(1000)
                #expect(head.contains("From: =?utf-8?B?SsO2cmc=?= <shop@example.com>\r\n"))
                #expect(head.contains("Reply-To: help@example.com\r\n") && head.contains("X-Campaign: spring\r\n"))
                #expect(!head.contains("From: a@example.com") && !head.contains("X-Mailer"))
            }
            #expect(sink.messages.contains { $0.text.hasSuffix(body) })
        }
    }
}

extension SubmissionAnswer {
    fileprivate var id: MessageID? { if case .queued(let id) = self { id } else { nil } }
}

/// A text, once.
private final class PieceSource: Sendable {
    private let text: Mutex<[UInt8]?>

    init(_ text: String) { self.text = Mutex(Array(text.utf8)) }

    func next() -> [UInt8]? { text.withLock { $0.take() } }
}
