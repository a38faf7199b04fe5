internal import Crashes
internal import EventLoop
internal import HTTP
package import MailEvents
internal import Primitives

/// Posts events to one endpoint. Each client has its own thread and connections, so one endpoint cannot delay another.
package struct WebhookClient: Sendable {
    package enum Outcome: Sendable {
        case delivered
        /// The endpoint works, but did not accept these events.
        case refused(String)
        /// The endpoint seems to be down or overloaded, so other events would probably fail too.
        case unavailable(String, retryAfter: Duration)
    }

    private let webhook: Webhook
    private let pool: HTTPClientPool
    private let recentRequests: RecentWebhookRequests?

    package init(_ webhook: Webhook, recordingIn recent: RecentWebhookRequests? = nil) {
        self.recentRequests = recent
        self.webhook = webhook
        pool = HTTPClientPool(timeout: .seconds(15)) { webhook.allowsPrivate || $0.isPublic }
    }

    package func stop() { pool.stop() }

    package func post(_ events: [MailEvent], isTest: Bool = false) async -> Outcome {
        let (now, began) = (Clock.wall(), Clock.instant())
        let outcome = await post(WebhookRequest(events, for: webhook, at: now))
        let request = RecentWebhookRequests.Request(
            events, outcome, at: now, took: Clock.instant() - began, isTest: isTest)
        recentRequests?.add(request, toWebhook: webhook.id)
        return outcome
    }

    package func post(_ request: WebhookRequest) async -> Outcome {
        switch await pool.post(to: webhook.url, headers: request.headers, body: request.body) {
        case .failure(let failure): return .unavailable(failure.text, retryAfter: .zero)
        case .success(let response):
            let text = "HTTP status \(response.status)"
            // Standard Webhooks 1.0.0, 'Delivery success and failure'.
            switch response.status {
            case 200..<300: return .delivered
            case 300..<400: return .unavailable(text + "; redirects are not followed", retryAfter: .zero)
            case 410: return .unavailable(text, retryAfter: .hours(1))
            case 429: return .unavailable(text, retryAfter: min(max(response.retryAfter, .seconds(1)), .hours(1)))
            case 401, 404, 502, 503, 504: return .unavailable(text, retryAfter: min(response.retryAfter, .hours(1)))
            default: return .refused(text)
            }
        }
    }
}

/// One round of webhook delivery: the due events of some batches and their outcomes. Progress is stored once per round.
struct WebhookRound: Sendable {
    private struct Item: Sendable {
        /// An index into `batches`, and the event's position in that batch.
        let batchIndex: Int
        let indexInBatch: Int
        let event: MailEvent
    }

    static let maximumBatches = 500
    static let maximumEvents = 4000
    private static let concurrency = 8
    /// The maximum size of a request body in bytes, modelled on SendGrid.
    private static let maximumBodyBytes = 700_000
    /// A round starts no new requests after this long, which limits how many events another node resends after a crash.
    private static let maximumDuration = Duration.seconds(2)

    private let webhook: Webhook
    let previousState: WebhookState
    private var batches: [(key: String, pending: PendingEvents?, done: Set<Int>, refused: Set<Int>)] = []
    private var requests: [[Item]] = []
    /// For each limit on events per request, the request that is being filled: its index in `requests` and its size.
    private var openRequestsByEventLimit: [Int: (index: Int, bytes: Int)] = [:]
    /// Whether the round has reached `maximumBatches` or `maximumEvents`. If so, the next round starts without a pause.
    var hasReachedSizeLimit = false
    private(set) var deliveredCount = 0
    private(set) var droppedCount = 0
    private(set) var error: String?
    private(set) var retryAfter = Duration.zero
    private(set) var isEndpointDown = false

    init(_ webhook: Webhook, _ state: WebhookState) { (self.webhook, previousState) = (webhook, state) }

    var isEmpty: Bool { batches.isEmpty }

    mutating func drop(_ key: String, _ pending: PendingEvents) {
        batches.append((key, nil, [], []))
        droppedCount += pending.count
    }

    mutating func add(
        _ key: String, _ pending: PendingEvents, _ events: [MailEvent], without quarantine: QuarantinedItems,
        at now: WallTime
    ) {
        var skipped: Set<Int> = []
        for (position, limit) in pending.events(dueAt: now, batch: webhook.batch) {
            guard position < events.count, !events[position].isErased, webhook.shouldReceive(events[position]) else {
                skipped.insert(position)
                continue
            }
            guard !quarantine.contains(events[position].message.id.ulid) else {
                skipped.insert(position)
                droppedCount += 1
                continue
            }
            let size = events[position].estimatedSize
            var request = openRequestsByEventLimit[limit] ?? (requests.count, 0)
            if request.index < requests.count,
                requests[request.index].count >= limit || request.bytes + size > Self.maximumBodyBytes
            {
                request = (requests.count, 0)
            }
            if request.index == requests.count { requests.append([]) }
            requests[request.index].append(
                Item(batchIndex: batches.count, indexInBatch: position, event: events[position]))
            openRequestsByEventLimit[limit] = (request.index, request.bytes + size)
        }
        batches.append((key, pending, skipped, []))
    }

    mutating func send(through client: WebhookClient) async {
        let outcomes = await Self.post(requests.map { $0.map(\.event) }, through: client)
        let isWorking = outcomes.contains { if case .unavailable = $0.outcome { false } else { true } }
        isEndpointDown = !outcomes.isEmpty && !isWorking
        for (index, outcome) in outcomes {
            switch outcome {
            case .delivered:
                deliveredCount += requests[index].count
                for item in requests[index] { batches[item.batchIndex].done.insert(item.indexInBatch) }
                continue
            case .refused(let text): error = text
            case .unavailable(let text, let delay):
                (error, retryAfter) = (text, max(retryAfter, delay))
                // If other requests succeed, these events may be the cause of the failure, so treat them as refused.
                guard isWorking, delay == .zero else { continue }
            }
            for item in requests[index] { batches[item.batchIndex].refused.insert(item.indexInBatch) }
        }
    }

    private static func post(
        _ requests: [[MailEvent]], through client: WebhookClient
    ) async -> [(index: Int, outcome: WebhookClient.Outcome)] {
        let deadline = Clock.instant() + maximumDuration
        return await withTaskGroup(of: (index: Int, outcome: WebhookClient.Outcome).self) { group in
            var outcomes: [(index: Int, outcome: WebhookClient.Outcome)] = []
            for (index, events) in requests.enumerated() {
                if index >= concurrency, let finished = await group.next() {
                    outcomes.append(finished)
                    if case .unavailable = finished.outcome { break }
                    if Clock.instant() >= deadline || Task.isCancelled { break }
                }
                group.addTask { (index, await client.post(events)) }
            }
            for await finished in group { outcomes.append(finished) }
            return outcomes
        }
    }

    /// The updated backlog entries of the batches that changed. `pending` is nil for a dropped batch.
    func backlogUpdates(at now: WallTime) -> [(key: String, pending: PendingEvents?)] {
        batches.filter { $0.pending == nil || !$0.done.isEmpty || !$0.refused.isEmpty }.map { batch in
            var pending = batch.pending
            pending?.update(done: batch.done, refused: batch.refused, at: now, jitter: .random(in: 0...1))
            return (batch.key, pending)
        }
    }

    func state(at now: WallTime) -> WebhookState {
        var state = previousState
        state.delivered += deliveredCount
        state.dropped += droppedCount
        if droppedCount > 0 { state.lastDrop = now.milliseconds }
        if deliveredCount > 0 {
            state.failingSince = nil
        } else if error != nil {
            state.failingSince = state.failingSince ?? now.milliseconds
        }
        state.lastError = error ?? state.lastError
        return state
    }
}

extension MailEvent {
    /// The approximate size of the event's JSON, in bytes.
    fileprivate var estimatedSize: Int {
        let labels =
            message.tags.reduce(0) { $0 + $1.utf8.count + 3 }
            + message.metadata.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count + 6 }
        return 500 + reply.utf8.count + linkOrListName.utf8.count + userAgent.utf8.count + labels
    }
}
