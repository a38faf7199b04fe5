internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// The node's counters and recent activity, for `status` and metrics.
struct Statistics: Sendable {
    /// The number of recent takeovers that `status` shows.
    private static let takeoversKept = 16

    private(set) var counters = NodeCounters()
    /// The counts of the last five minutes.
    private(set) var recent = RecentCounts()
    private var results: [ResultKind: UInt64] = [:]
    private(set) var takeovers: [NodeStatus.Takeover] = []

    mutating func count(_ counter: WritableKeyPath<NodeCounters, UInt64>, _ number: Int = 1) {
        counters[keyPath: counter] += UInt64(number)
    }

    mutating func countAccepted(since: Instant, at now: Instant) {
        counters.accepted += 1
        counters.acceptTime.record(now - since)
        recent.add(.accepted, at: now)
    }

    mutating func recordLateBounce(at now: Instant) { recent.add(.bounced, at: now) }

    mutating func add(_ result: ResultKind) { results[result, default: 0] += 1 }

    mutating func add(_ takeover: NodeStatus.Takeover) {
        takeovers.append(takeover)
        if takeovers.count > Statistics.takeoversKept { takeovers.removeFirst() }
    }

    /// Records the time from a takeover to its first delivery.
    mutating func recordFirstDelivery(_ journal: JournalID, epoch: UInt64, after time: Duration) {
        if let position = takeovers.lastIndex(where: { $0.journal == journal && $0.epoch == epoch }) {
            takeovers[position].timeToFirstDelivery = time
        }
    }

    func allCounters(namedBy router: Router) -> NodeCounters {
        var all = counters
        for (kind, count) in results {
            let key = NodeCounters.ResultKey(
                upstream: kind.lane.map { router.upstreams[$0].name } ?? "", status: kind.status.rawValue,
                provider: router.providers.name(kind.provider), replyClass: kind.replyClass?.rawValue ?? "")
            all.results[key, default: 0] += count
        }
        return all
    }

    mutating func record(
        _ result: Journal.RecipientResult, of key: MessageKey, _ record: OutcomeRecord, _ facts: DeliveryLogDetails,
        _ labels: (lane: UpstreamID?, provider: ProviderID, replyClass: ReplyClass?), _ queue: borrowing MessageQueue,
        _ journals: JournalTable, _ outbound: inout Outbound, _ turn: inout Turn
    ) {
        let (lane, provider, replyClass) = labels
        let status: LogEvent.Result.Status
        let kind: RecentCounts.Kind
        switch result.status {
        case .delivered: (status, kind) = (.sent, .sent)
        case .failed: (status, kind) = (result.isSuppressed ? .suppressed : .bounced, .bounced)
        case .expired: (status, kind) = (.expired, .bounced)
        case .unanswered: (status, kind) = (.uncertain, .uncertain)
        case .deferred where result.isHeld: (status, kind) = (.held, .deferred)
        case .deferred: (status, kind) = (.deferred, .deferred)
        case .notSent:
            // Without a rejection there is nothing to log: the try continues on another upstream or connection.
            guard result.code >= 400 else { return }
            (status, kind) = (.deferred, .deferred)
        }
        let delay = max(.zero, turn.now.wall - queue[key].earliestSendTime)
        if result.status == .delivered { counters.timeToSend.record(delay) }
        if result.status == .unanswered { counters.uncertain += 1 }
        recent.add(kind, at: turn.now.instant)
        if let lane {
            // The upstream's statistics count a 5xx reply as a bounce, even if the mail fails over or is held.
            outbound[lane].countResult(status, as: result.code >= 500 ? .bounced : kind, at: turn.now.instant)
        }
        let recipient = queue[key].recipients.read(Int(result.recipientIndex)) { $0.address }
        add(ResultKind(lane: lane, provider: provider, status: status, replyClass: replyClass))
        guard !facts.isLogged else { return }
        let message = LoggedMessage(queue[key], epoch: journals.epoch(of: queue[key].journal))
        turn.log(
            message.logEvent(
                result, as: status, to: recipient, in: record, facts, replyClass: replyClass, at: turn.now.wall))
    }

    mutating func recordDone(_ key: MessageKey, _ queue: borrowing MessageQueue, _ turn: inout Turn) {
        var sent = 0
        var bounced = 0
        for index in queue[key].recipients.indices {
            switch queue[key].recipients.state(index) {
            case .finished(.delivered): sent += 1
            case .finished(.failed), .finished(.expired): bounced += 1
            default: break
            }
        }
        let id = queue[key].id
        turn.log(.done(message: id, sent: sent, bounced: bounced, age: turn.now.wall - queue[key].accepted))
        if bounced > 0, queue[key].reversePath == nil {
            counters.bouncesDropped += 1
            turn.log(.bounceDropped(id, reason: "the message has the null sender"))
        }
    }

    mutating func recordUncertain(
        _ recipients: [Int], of key: MessageKey, reason: String, _ queue: borrowing MessageQueue,
        _ journals: JournalTable, _ turn: inout Turn
    ) {
        for position in recipients {
            let recipient = queue[key].recipients[position]
            counters.uncertain += 1
            recent.add(.uncertain, at: turn.now.instant)
            turn.log(
                .result(
                    LogEvent.Result(
                        id: queue[key].id, to: recipient.address.bytes, upstream: recipient.upstream, remote: "",
                        status: .uncertain, code: 0, enhanced: "",
                        reply: Array(reason.utf8),
                        attempt: recipient.openAttemptNumber, timeSinceAcceptance: turn.now.wall - queue[key].accepted,
                        queueDuration: .zero,
                        transactionDuration: .zero, epoch: journals[queue[key].journal]?.epoch ?? 0, retryDelay: nil)))
        }
    }

    func commandResult(
        _ key: MessageKey, _ recipient: Int, _ verb: Command.Verb, _ text: [UInt8], _ queue: borrowing MessageQueue,
        _ journals: JournalTable, _ now: Now
    ) -> LogEvent.Result {
        LogEvent.Result(
            id: queue[key].id, to: queue[key].recipients[recipient].address.bytes, upstream: "", remote: "",
            status: verb == .hold ? .held : .cancelled, code: 0, enhanced: "",
            reply: text, attempt: 0, timeSinceAcceptance: now.wall - queue[key].accepted,
            queueDuration: .zero, transactionDuration: .zero, epoch: journals[queue[key].journal]?.epoch ?? 0,
            retryDelay: nil)
    }
}
