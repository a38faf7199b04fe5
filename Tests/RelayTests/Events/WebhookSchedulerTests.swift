import MailEvents
import Primitives
import TestSupport
import Testing

@testable import EventStore

/// A scheduler and an endpoint, in simulated time.
private struct SimulatedWebhook {
    typealias Response = (outcome: WebhookClient.Outcome, milliseconds: Int)

    var scheduler: WebhookScheduler
    private(set) var milliseconds = 0
    private(set) var peak = 0
    private(set) var failureCount = 0
    private(set) var delivered: [String] = []
    private var inFlight: [(request: WebhookScheduler.Request, outcome: WebhookClient.Outcome, end: Int)] = []

    init(backlog: Int, concurrency: Int = 64) {
        scheduler = WebhookScheduler(concurrency: concurrency)
        let events = claim("old", count: backlog)
        scheduler.queue.addOld(events)
    }

    mutating func claim(_ key: String, count: Int, list: String = "", batch: Int = 1) -> [QueuedEvent] {
        var facts = MessageFacts(MessageID(ULID(high: 1, low: 2)), user: "shop")
        facts.unsubscribeList = list
        let (event, positions) = (MailEvent(.accepted, of: facts, to: "ann@example.net", at: .epoch), Array(0..<count))
        scheduler.progress.claim(positions, in: key, PendingEvents(positions, at: .epoch))
        return positions.map { QueuedEvent(event, key: key, position: $0, batchLimit: batch) }
    }

    mutating func addNew(_ key: String, count: Int, list: String = "", batch: Int = 1) {
        let events = claim(key, count: count, list: list, batch: batch)
        scheduler.queue.addNew(events)
        scheduler.progress.record(.unsent, of: scheduler.queue.removeExcess())
    }

    /// - Parameter respond: Gets the event's position, the number of requests in flight with it, and the time.
    mutating func run(seconds: Int, _ respond: (_ position: Int, _ load: Int, _ milliseconds: Int) -> Response) {
        for _ in 0..<seconds * 20 {
            milliseconds += 50
            let now = Instant(nanoseconds: 0) + .hours(1) + .milliseconds(milliseconds)
            func start() {
                for request in scheduler.startRequests(at: now, prepare: { events, _ in events }) {
                    var response = respond(request.events[0].position, inFlight.count + 1, milliseconds)
                    if .milliseconds(response.milliseconds) > request.timeout {
                        response = (.unavailable("timeout", retryAfter: .zero), Int(request.timeout.milliseconds))
                    }
                    inFlight.append((request, response.outcome, milliseconds + response.milliseconds))
                }
                peak = max(peak, inFlight.count)
            }
            start()
            while let index = inFlight.firstIndex(where: { $0.end <= milliseconds }) {
                let (request, outcome, _) = inFlight.remove(at: index)
                if case .delivered = outcome { delivered += request.events.map(\.key) } else { failureCount += 1 }
                scheduler.finish(request, outcome, at: now)
                start()
            }
        }
    }
}

@Suite("The scheduling of a webhook's requests", .timeLimited)
struct WebhookSchedulerTests {
    private let unavailable = WebhookClient.Outcome.unavailable("HTTP status 503", retryAfter: .zero)

    @Test("an endpoint that takes 100 ms gets 500 events a second, although it rejects a few")
    func growth() {
        var webhook = SimulatedWebhook(backlog: 4000)
        webhook.run(seconds: 5) { position, _, _ in (position % 100 == 0 ? .refused("400") : .delivered, 100) }
        #expect(webhook.delivered.count >= 2500 && webhook.peak == 64)
        webhook.run(seconds: 40) { _, _, _ in (.delivered, 100) }
        #expect(webhook.scheduler.window.size == 8)
    }

    @Test("a brief slowdown does not stop the growth")
    func briefSlowdown() {
        var webhook = SimulatedWebhook(backlog: 2000)
        webhook.run(seconds: 3) { _, _, now in (.delivered, (300..<900).contains(now) ? 300 : 100) }
        #expect(webhook.scheduler.window.size == 64)
    }

    @Test("delays of only some requests, as on a busy node, do not stop the growth")
    func scatteredDelays() {
        var webhook = SimulatedWebhook(backlog: 2000)
        webhook.run(seconds: 3) { position, _, _ in (.delivered, position > 16 && position % 2 == 0 ? 200 : 100) }
        #expect(webhook.scheduler.window.size == 64)
    }

    @Test("the setting caps the window", arguments: [1, 8, 20])
    func cap(_ concurrency: Int) {
        var webhook = SimulatedWebhook(backlog: 500, concurrency: concurrency)
        webhook.run(seconds: 2) { _, _, _ in (.delivered, 100) }
        #expect(webhook.peak == concurrency)
    }

    @Test("an endpoint with two workers is probed ever more rarely, and a slow one never", arguments: [200, 1000])
    func queueingEndpoint(_ work: Int) {
        var webhook = SimulatedWebhook(backlog: 2500)
        var (freeAt, crowdedCount) = (0, 0)
        webhook.run(seconds: 200) { _, load, now in
            freeAt = max(freeAt, now) + work / 2
            if load > 8 { crowdedCount += 1 }
            return (.delivered, freeAt - now)
        }
        #expect(webhook.peak == (work == 200 ? 16 : 8))
        #expect(crowdedCount < webhook.delivered.count / 4 && webhook.delivered.count > 398_000 / work)
    }

    @Test(
        "an endpoint that begins to queue gets no event twice, and soon only 8 requests", arguments: [400, 1000, 1800])
    func suddenQueueing(_ work: Int) {
        var webhook = SimulatedWebhook(backlog: 2000)
        webhook.run(seconds: 3) { _, _, _ in (.delivered, 200) }
        #expect(webhook.scheduler.window.size == 64)
        var (freeAt, crowdedCount) = (0, 0)
        webhook.run(seconds: 200) { _, load, now in
            freeAt = max(freeAt, now) + work
            if load > 8 { crowdedCount += 1 }
            return (.delivered, freeAt - now)
        }
        #expect(webhook.failureCount == 0 && crowdedCount < 100 && webhook.scheduler.window.size == 8)
    }

    @Test("a few very slow requests do not narrow the window")
    func slowMinority() {
        var webhook = SimulatedWebhook(backlog: 4000)
        webhook.run(seconds: 2) { _, _, _ in (.delivered, 200) }
        webhook.run(seconds: 10) { position, _, _ in (.delivered, position % 100 == 0 ? 5000 : 200) }
        #expect(webhook.scheduler.window.size == 64)
    }

    @Test("without growth, a silent endpoint times out after 15 s")
    func silence() {
        var webhook = SimulatedWebhook(backlog: 100)
        webhook.run(seconds: 16) { _, _, _ in (.delivered, 1_000_000) }
        #expect(webhook.failureCount == 8)
    }

    @Test("an endpoint that fails above ten requests at once is seldom sent more", arguments: [false, true])
    func smallEndpoint(_ refuses: Bool) {
        var webhook = SimulatedWebhook(backlog: 2000)
        let failure = refuses ? .refused("500") : unavailable
        webhook.run(seconds: 100) { _, load, _ in load > 10 ? (failure, 50) : (.delivered, 500) }
        #expect(webhook.failureCount < 50 && webhook.delivered.count > 1500)
    }

    @Test("a rate limit's Retry-After is honoured, and its rejections count against no event")
    func rateLimit() {
        var webhook = SimulatedWebhook(backlog: 1500)
        var (counts, pause) = ([Int: Int](), 0..<0)
        webhook.run(seconds: 100) { _, _, now in
            #expect(!pause.contains(now))
            counts[now / 1000, default: 0] += 1
            guard counts[now / 1000, default: 0] > 20 else { return (.delivered, 500) }
            pause = now + 51..<now + 2050
            return (.unavailable("429", retryAfter: .seconds(2)), 50)
        }
        #expect((1..<50).contains(webhook.failureCount) && webhook.delivered.count == 1500)
        #expect(!webhook.scheduler.progress.takeChanges(at: .epoch).isFailing)
    }

    @Test("an outage pauses the webhook, passes it to another node, and counts against no event")
    func outage() {
        var webhook = SimulatedWebhook(backlog: 100)
        webhook.run(seconds: 60) { _, _, _ in (unavailable, 50) }
        let changes = webhook.scheduler.progress.takeChanges(at: .epoch)
        #expect(webhook.failureCount == 6 * 8 && changes.passesTurn && changes.isFailing)
        webhook.run(seconds: 10) { _, _, _ in (.delivered, 50) }
        #expect(webhook.delivered.count == 100)
    }

    @Test("events that always get a 503 hold up no others, and are retried after 5 s", arguments: [1, 64])
    func harmfulEvents(_ concurrency: Int) throws {
        var webhook = SimulatedWebhook(backlog: 30, concurrency: concurrency)
        webhook.run(seconds: 10) { position, _, _ in position < 2 ? (unavailable, 50) : (.delivered, 100) }
        let changes = webhook.scheduler.progress.takeChanges(at: .epoch)
        let pending = try #require(changes.entries["old"])
        #expect(changes.deliveredCount == 28 && pending.count == 2)
        #expect((Duration.seconds(4)...Duration.seconds(6)).contains(pending.due - WallTime.epoch))
    }

    @Test("a message's event overtakes a running broadcast, whose oldest events keep half of the requests")
    func priority() {
        var webhook = SimulatedWebhook(backlog: 1000)
        webhook.addNew("news", count: 1000, list: "news")
        webhook.addNew("reset", count: 1)
        for number in 0..<5 { webhook.addNew("news\(number)", count: 1000, list: "news") }
        webhook.run(seconds: 1) { _, _, _ in (.delivered, 900) }
        #expect(webhook.delivered.sorted() == ["news4", "news4", "news4", "old", "old", "old", "old", "reset"])
        // What the queue could not hold is left for the store.
        #expect(webhook.scheduler.progress.unclaimed([(0, 1)], in: "news").count == 1)
        #expect(webhook.scheduler.progress.unclaimed([(0, 1), (999, 1)], in: "news4").isEmpty)
    }

    @Test("a batch is filled from several lists, but not with events that are retried alone")
    func batches() {
        var webhook = SimulatedWebhook(backlog: 1)
        webhook.addNew("a", count: 7, list: "a", batch: 10)
        webhook.addNew("b", count: 7, list: "b", batch: 10)
        let sizes = (0..<4).map { _ in webhook.scheduler.queue.nextRequest().count }
        #expect(sizes == [1, 10, 4, 0])
    }
}
