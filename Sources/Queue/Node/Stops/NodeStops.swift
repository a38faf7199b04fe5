internal import Cluster
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Enforces the answers of `StopCheck`: at each try, and again before each transaction.
extension Node {
    /// Holds or fails the due recipients that something stops. Returns false if the whole message must wait; whatever ends that
    /// wait also schedules the message.
    ///
    /// - Parameter optOuts: The result of the lookup for which this try has waited.
    mutating func applyStops(to key: MessageKey, forcing forced: [Int], optOuts: SuppressionLookupResult?) -> Bool {
        if mustAwaitRules() {
            queue.schedule(key, at: now.instant + RuleFreshness.retryInterval)
            return false
        }
        let isNeeded = StopCheck.isNeeded(by: self)
        if isNeeded, case let stops = StopCheck(self, at: now).stops(of: queue[key]), !stops.isEmpty {
            if isQuarantined(key) { holdQuarantined(key) }
            return false
        }
        if optOuts == nil, suppressions.beginLookup(key, forcing: forced, queue, configuration, &turn) { return false }
        guard isNeeded || optOuts?.isEmpty == false else { return true }

        var held: [(position: Int, stops: [Stop])] = []
        var refused: [(recipient: UInt32, verdict: Verdict)] = []
        let due = queue[key].recipients.due(at: now.instant)
        for (position, stops) in stops(of: due, in: key, optOuts: optOuts ?? SuppressionLookupResult()) {
            // An opt-out may end while the mail is held, so it is looked up again after the release.
            if stops.contains(where: { $0.hold != nil }) {
                held.append((position, stops))
            } else if let reply = stops.first?.refusal(for: queue[key].userName) {
                refused.append((UInt32(position), .suppressed(reply)))
            }
        }
        storeHolds(for: held, of: key)
        if !refused.isEmpty { fail(suppressed: refused, of: key) }
        return true
    }

    /// Whether something has come to stop a recipient of the job since its try began.
    func isStopped(_ job: JobKey) -> Bool {
        if isMutationEnabled(.stopsCheckedOnce) { return false }
        if suppressions.mayHaveOptedOut(job, jobs, queue) { return true }
        guard StopCheck.isNeeded(by: self) else { return false }
        let (key, recipients) = jobs.read(job) { ($0.message, $0.recipients) }
        return stops(of: recipients.map(Int.init), in: key).contains { !$0.stops.isEmpty }
    }

    func stops(of positions: [Int], in key: MessageKey, optOuts: SuppressionLookupResult = SuppressionLookupResult())
        -> [(position: Int, stops: [Stop])]
    {
        let check = StopCheck(self, optOuts: optOuts, at: now)
        return positions.map { ($0, check.stops(of: $0, in: queue[key])) }
    }

    /// Appends a `hold` frame for each of these stops that the journal does not record yet.
    mutating func storeHolds(for recipients: [(position: Int, stops: [Stop])], of key: MessageKey) {
        var missing: [(position: Int, hold: Hold)] = []
        for (position, stops) in recipients {
            let stored = queue[key].recipients[position].holds.all
            for stop in stops where !stored.contains(where: stop.hasPlaced) {
                if let hold = stop.hold { missing.append((position, hold)) }
            }
        }
        journals.appendHolds(missing, of: key, &queue, now)
    }

    private mutating func fail(suppressed: [(recipient: UInt32, verdict: Verdict)], of key: MessageKey) {
        statistics.count(\.suppressed, suppressed.count)
        let job = Job(
            message: key, recipients: suppressed.map(\.recipient), route: 0, provider: .other, isRetry: false,
            tryStartedAt: now.wall, optOutGeneration: suppressions.index.optOutGeneration, queued: now.instant,
            fairKey: queue[key].fairKey(to: 0))
        var settlement = Settlement(message: key, job: jobs.create(job, &queue), verdicts: suppressed)
        finishSettlement(&settlement)
    }
}

extension Stop {
    /// The reply with which an opt-out fails mail of this user.
    fileprivate func refusal(for user: String) -> Reply? {
        switch self {
        case .suppression(let entry): entry.refusal(for: user)
        case .unsubscription: Unsubscription.refusal
        default: nil
        }
    }
}
