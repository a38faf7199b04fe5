internal import Routing

/// What holds for jobs and lanes between events. Only tests check it: that visits every job and message.
extension JobTable {
    /// What a lane counts, computed from the jobs and transactions themselves.
    private struct Recount {
        var jobs = 0
        var demand: [ProviderID: Int] = [:]
        var reservedRecipients = 0
        /// The jobs that hold a reservation, and the transactions to which one has passed.
        var reservations: [ProviderID: Int] = [:]
        var retriesInFlight = 0
    }

    /// Describes an invariant that does not hold; nil if all do.
    func brokenInvariant(_ queue: borrowing MessageQueue, _ outbound: borrowing Outbound, _ limits: Limits) -> String? {
        var broken: String?
        var recounts = Array(repeating: Recount(), count: lanes.count)
        jobs.forEach { key, job in
            if let fault = misplacement(of: key, job, queue, outbound) { broken = "job \(key.number) \(fault)" }
            guard let lane = job.phase.lane else { return }
            recounts[lane].jobs += 1
            recounts[lane].demand[job.provider, default: 0] += 1
            guard job.hasLimitReservation else { return }
            recounts[lane].reservedRecipients += Int(job.reservedRecipientCount)
            recounts[lane].reservations[job.provider, default: 0] += 1
        }
        outbound.connections.forEach { _, connection in
            for assignment in connection.assignments {
                recounts[connection.lane].reservations[assignment.provider, default: 0] += 1
                if assignment.isRetry { recounts[connection.lane].retriesInFlight += 1 }
            }
        }
        for lane in lanes.upstreamIDs {
            if broken == nil, let fault = miscount(at: lane, recounts[lane], limits) {
                broken = "lane \(lane.number) \(fault)"
            }
        }
        var counted = 0
        queue.forEach(in: 0..<queue.slotCount) { _, message in counted += Int(message.jobCount) }
        return counted == count ? broken : "the messages count \(counted) jobs, but there are \(count)"
    }

    /// Checks that the job is where its phase says. Lanes hold no further entries (`miscount`), so it is nowhere else.
    private func misplacement(
        of key: JobKey, _ job: borrowing Job, _ queue: borrowing MessageQueue, _ outbound: borrowing Outbound
    ) -> String? {
        guard queue.contains(job.message) else { return "has outlived its message" }
        if job.hasLimitReservation, job.phase.lane == nil { return "holds a reservation outside a lane" }
        switch job.phase {
        case .unassigned, .dequeued: return "is left \(job.phase)"
        case .ready(let lane):
            guard lanes[lane].holds(key, at: job.queuePosition) else { return "is missing from its queue" }
        case .running(let id):
            guard outbound.connection(id)?.assignments.count(where: { $0.job == key }) == 1 else {
                return "is not on its connection exactly once"
            }
        case .awaitingContentRead:
            // Its verdicts are applied in batches, so some recipients may have left it already.
            return outbound.suspendedSettlements.values.count { $0.job == key } == 1 ? nil : "waits for no read"
        }
        for recipient in job.recipients where queue[job.message].recipients.state(Int(recipient)) != .busy(key) {
            return "has recipient \(recipient), which is not busy with it"
        }
        return nil
    }

    private func miscount(at lane: UpstreamID, _ recount: Recount, _ limits: Limits) -> String? {
        func differs(_ what: @autoclosure () -> String, _ counted: Int, _ recounted: Int) -> String? {
            counted == recounted ? nil : "counts \(counted) \(what()), but there are \(recounted)"
        }
        for (provider, demand) in lanes[lane].jobCountsByProvider {
            let reservations = recount.reservations[provider] ?? 0
            let open = limits.openTransactionCount(upstream: lane, provider: provider) ?? reservations
            let fault =
                differs("jobs for provider \(provider.number)", demand, recount.demand[provider] ?? 0)
                ?? differs("reservations for provider \(provider.number)", open, reservations)
            if fault != nil { return fault }
        }
        return differs("queued jobs", lanes[lane].queuedCount, recount.jobs)
            ?? differs("jobs as demand", lanes[lane].jobCountsByProvider.reduce(0) { $0 + $1.count }, recount.jobs)
            ?? differs("reserved recipients", lanes[lane].reservedRecipientCount, recount.reservedRecipients)
            ?? differs("retries in flight", lanes[lane].inFlightRetryCount, recount.retriesInFlight)
    }
}
