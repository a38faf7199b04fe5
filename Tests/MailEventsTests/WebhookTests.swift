import MailEvents
import Primitives
import TestSupport
import Testing

@Suite("Webhooks", .timeLimited)
struct WebhookTests {
    private let start = WallTime(milliseconds: 1_800_000_000_000)

    @Test(
        "special-purpose addresses are not public, in any spelling",
        arguments: [
            "0.0.0.0", "10.1.2.3", "100.64.0.1", "127.0.0.2", "169.254.169.254", "172.31.255.255", "192.168.0.1",
            "198.18.0.1", "224.0.0.1", "255.255.255.255", "::", "::1", "::ffff:10.0.0.1", "::10.0.0.1",
            "64:ff9b::a00:1",
            "2002:a00:1::", "2001::1", "fc00::1", "fd00:ec2::254", "fe80::1", "ff02::1",
        ])
    func privateAddresses(_ text: String) { #expect(IPAddress(client: text)?.isPublic == false) }

    @Test(arguments: ["9.255.255.255", "100.128.0.0", "172.32.0.0", "::ffff:11.0.0.1", "64:ff9b::b00:1", "2a00::1"])
    func publicAddresses(_ text: String) { #expect(IPAddress(client: text)?.isPublic == true) }

    @Test("refused events wait longer each time, in ever smaller requests")
    func retries() {
        var pending = PendingEvents([0, 1, 2], at: start)
        pending.update(done: [0], refused: [1], at: start, jitter: 0.5)
        #expect(pending.events(dueAt: start, batch: 1000).map(\.position) == [2])
        pending.update(done: [2], refused: [], at: start, jitter: 0.5)
        var (now, delays, sizes) = (start, [Duration](), [Int]())
        for _ in 0..<8 {
            delays.append(pending.due - now)
            now = pending.due
            sizes += pending.events(dueAt: now, batch: 1000).map(\.batch)
            pending.update(done: [], refused: [1], at: now, jitter: 0.5)
        }
        #expect(delays.map { Int($0.inSeconds.rounded()) } == [5, 30, 120, 600, 1800, 3600, 3600, 3600])
        #expect(sizes == [100, 10, 1, 1, 1, 1, 1, 1])
    }

    @Test("after a rotation, requests carry both signatures until the old secret ends")
    func rotation() {
        var webhook = Webhook(name: "app", id: "1", by: "", at: start)
        webhook.secret = webhook.newSecret([UInt8](repeating: 1, count: 32))
        webhook.previousSecret = webhook.newSecret([UInt8](repeating: 2, count: 32))
        webhook.previousSecretUntil = (start + .days(1)).milliseconds
        let event = MailEvent(
            .delivered, of: MessageFacts(MessageID(ULID(high: 1, low: 2)), user: ""), to: "a@b", at: start)
        let counts = [start, start + .days(2)].map { time in
            WebhookRequest([event], for: webhook, at: time).headers.joined().split(bytes: "v1,").count - 1
        }
        #expect(counts == [2, 1])
    }

    @Test("events survive storage", arguments: 0..<50)
    func batches(_ seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        func text() -> String {
            String(
                (0..<Int.random(in: 0...9, using: &random)).map { _ in "a\"\n\0é🙂".randomElement(using: &random) ?? "a"
                })
        }
        let events = MailEvent.Kind.allCases.map { kind in
            var facts = MessageFacts(MessageID(ULID(high: 1, low: .random(in: 0...2, using: &random))), user: "shop")
            if Bool.random(using: &random) { (facts.tags, facts.metadata) = ([text()], [.init(text(), text())]) }
            var event = MailEvent(kind, of: facts, to: text(), at: start, serial: random.next())
            (event.reply, event.linkOrListName) = (text(), text())
            return event
        }
        #expect(try EventBatch.decode(EventBatch(events).bytes) == events)
    }
}
