internal import Primitives

/// Decides when a webhook's next request starts, and what follows from its outcome. It does no I/O.
struct WebhookScheduler: Sendable {
    struct Request: Sendable {
        let events: [QueuedEvent]
        let timeout: Duration
        fileprivate let startedAt: Instant
        fileprivate let ticket: WebhookWindow.Ticket
        fileprivate let setbackCount: Int
        fileprivate let isInGrownWindow: Bool
    }

    /// The pause after a request that suggests overload, while others succeed.
    private static let shortPause = Duration.milliseconds(250)
    /// A failure this soon after a success does not make the webhook count as failing.
    private static let successLifetime = Duration.seconds(2)
    /// After this many failures in a row another node tries, because the fault may be in this node's network.
    private static let failuresPerTurn = 6

    var queue = WebhookQueue()
    var progress = WebhookProgress()
    private(set) var window: WebhookWindow
    private(set) var inFlightCount = 0
    /// How often the endpoint was unavailable. Requests that were in flight together count once.
    private var setbackCount = 0
    /// The setbacks since the endpoint last worked.
    private var failureCount = 0
    /// The end of the pause after a failure, which any working request lifts.
    private var backOffUntil = Instant(nanoseconds: 0)
    /// The end of a pause that nothing lifts, as for `Retry-After`.
    private var pausedUntil = Instant(nanoseconds: 0)
    /// Events whose request failed. The requests in flight will show whether they or the endpoint are the cause.
    private var suspects: [QueuedEvent] = []
    /// Whether other events are tried before the suspects, which could otherwise fill a small window for days.
    private var triesOthersFirst = false
    private var lastWorkedAt = Instant(nanoseconds: 0)
    private var lastDeliveryAt: Instant?

    init(concurrency: Int) { window = WebhookWindow(maximum: concurrency) }

    /// No request starts before this time.
    var resumesAt: Instant { max(pausedUntil, backOffUntil) }

    func isEndpointDown(at now: Instant) -> Bool { failureCount >= 2 && now < resumesAt }

    /// Leaves the waiting events to be read from the store again.
    mutating func clearQueue(at now: Instant) {
        progress.record(.unsent, of: queue.removeAll())
        if triesOthersFirst, now < resumesAt { return }
        progress.record(.unsent, of: suspects)
        suspects = []
    }

    /// - Parameter prepare: Returns those events of a request that are still to be sent, and records the result of the others.
    mutating func startRequests(
        at now: Instant, prepare: ([QueuedEvent], inout WebhookProgress) -> [QueuedEvent]
    ) -> [Request] {
        guard now >= resumesAt else { return [] }
        if !triesOthersFirst || queue.isEmpty && inFlightCount == 0 {
            queue.putBack(suspects)
            suspects = []
        }
        if inFlightCount == 0 { window.recordSpareSlot(at: now) }
        var requests: [Request] = []
        while inFlightCount < window.size, !queue.isEmpty {
            let events = prepare(queue.nextRequest(), &progress)
            guard !events.isEmpty else { continue }
            inFlightCount += 1
            // The endpoint may queue the request behind the others. That must not time out only because the window has grown.
            let timeout = WebhookClient.timeout * max(1, Double(inFlightCount) / Double(WebhookWindow.initialSize))
            requests.append(
                Request(
                    events: events, timeout: timeout, startedAt: now, ticket: window.recordStart(),
                    setbackCount: setbackCount, isInGrownWindow: window.hasGrown))
        }
        if inFlightCount < window.size { window.recordSpareSlot(at: now) }
        if inFlightCount == 0 { lastDeliveryAt = nil }
        return requests
    }

    mutating func finish(_ request: Request, _ outcome: WebhookClient.Outcome, at now: Instant) {
        inFlightCount -= 1
        let isFailing = lastDeliveryAt.map { request.startedAt - $0 > Self.successLifetime } ?? true
        switch outcome {
        case .delivered:
            lastDeliveryAt = now
            recordResponse(to: request, .delivered, at: now)
        case .refused(let text):
            progress.recordError(text, isFailing: isFailing)
            recordResponse(to: request, .refused, at: now)
        case .unavailable(let text, let retryAfter):
            progress.recordError(text, isFailing: isFailing)
            recordSetback(of: request, retryAfter: retryAfter, at: now)
        }
    }

    private mutating func recordResponse(to request: Request, _ result: WebhookProgress.Result, at now: Instant) {
        progress.record(result, of: request.events)
        progress.record(.refused, of: suspects)
        suspects = []
        (failureCount, backOffUntil, lastWorkedAt) = (0, now, now)
        window.recordResponse(to: request.ticket, isRefusal: result == .refused, took: now - request.startedAt, at: now)
    }

    private mutating func recordSetback(of request: Request, retryAfter: Duration, at now: Instant) {
        let isWorking = lastWorkedAt > request.startedAt
        pausedUntil = max(pausedUntil, now + max(retryAfter, Self.shortPause))
        if retryAfter > .zero || request.isInGrownWindow && !isWorking {
            queue.putBack(request.events)
        } else if isWorking {
            // Other requests succeed, so these events may be the cause of the failure.
            progress.record(.refused, of: request.events)
        } else {
            suspects += request.events
        }
        guard request.setbackCount == setbackCount else { return }
        setbackCount += 1
        if !isWorking {
            backOffUntil = now + .seconds(1 << min(failureCount, 5))
            failureCount += 1
            let endsTurn = failureCount.isMultiple(of: Self.failuresPerTurn)
            if endsTurn, retryAfter == .zero { progress.passTurn() }
            triesOthersFirst = window.size < WebhookWindow.initialSize && !queue.isEmpty && !endsTurn
        }
        window.shrink(at: resumesAt)
    }
}
