internal import Contacts
internal import Coordination
internal import EventLoop
internal import Journal
internal import Node
internal import NodeServices
internal import Primitives

/// Performs the steps of a `BroadcastLaunch`. No other code opens a broadcast's journal, so a broadcast has at most one journal,
/// and a journal never exists without its stored broadcast.
struct BroadcastLauncher {
    fileprivate typealias Launch = BroadcastLaunch<ServiceError>

    private static let maximumUnfinishedBroadcasts = 50

    private let service: CampaignService
    private let store: BroadcastStore
    private let request: BroadcastRequest
    private let draft: CampaignService.Draft
    let broadcast: Broadcast
    /// About broadcasts that this one may be meant to correct.
    private(set) var warnings: [String] = []

    init(
        _ service: CampaignService, _ store: BroadcastStore, _ request: BroadcastRequest, _ draft: CampaignService.Draft
    ) async {
        self.service = service
        self.store = store
        self.request = request
        self.draft = draft
        let (id, now) = await service.services.producers.allotJournalID()
        broadcast = Broadcast(id: id, definition: draft.definition, progressUpdatedAt: now, loadedAt: now)
    }

    private var services: NodeServices { service.services }

    /// The caller must hold the claim on the list.
    mutating func run() async throws(ServiceError) {
        var launch = Launch(isDryRun: request.dryRun == true)
        while let step = launch.step {
            do { launch.advance(try await perform(step)) } catch { launch.advance(.failed(error)) }
        }
        if let failure = launch.failure { throw failure }
    }

    private mutating func perform(_ step: Launch.Step) async throws(ServiceError) -> Launch.Outcome {
        switch step {
        case .catchUpStore: try await services.requireStoreCaughtUp()
        case .listUnfinished:
            let unfinished = try await store.unfinished(at: services.state.time())
            return .foundBroadcasts(
                unfinished.filter { $0.definition.list == draft.definition.list }.map(\.asAbandoned))
        case .cancelAbandoned(let id):
            try await service.auditAndRequireMajority(
                store.cancel(id), as: .init("cancelled \(id), which never started"))
        case .confirmCancellation(let id): return outcome(of: try await store.cancel(id))
        case .readStatus(let other, let delay, _):
            // A cancelled task only uses up its attempts sooner.
            if delay > .zero { try? await Task.sleep(for: delay) }
            return .status(try await store.find(other.id, at: services.state.time())?.status)
        case .checkForDuplicate:
            warnings = try await checkForDuplicates(includingUnstarted: false).warnings
            try checkAudienceSize()
        case .storeBroadcast:
            return outcome(
                of: try await store.create(broadcast, draft.content, audience: draft.selection.concatenatedContactIDs))
        case .recheckForDuplicate:
            return .foundBroadcasts(try await checkForDuplicates(includingUnstarted: true).cancelled)
        case .openJournal:
            let cursor = ProducerCursorRecord(BroadcastCursor().encoded)
            return outcome(of: await services.producers.performProducerRequest(.open(broadcast.id, cursor)))
        case .setStarted: return outcome(of: try await store.setStarted(broadcast.id))
        case .cancelOwnBroadcast: return outcome(of: try await store.cancel(broadcast.id))
        }
        return .done
    }

    private func outcome(of write: RecordOutcome) -> Launch.Outcome {
        guard write != .done else { return .done }
        let reason = if case .refused(let text) = write { text } else { "too few nodes responded" }
        return .unconfirmed(
            ServiceError(
                "the broadcast could not be started, and is cancelled: \(reason); see baton status", .unavailable))
    }

    private func checkAudienceSize() throws(ServiceError) {
        guard let expected = request.expectedContacts, expected != draft.definition.contacts else { return }
        throw ServiceError(
            "the audience now has \(draft.definition.contacts) contacts instead of \(expected), so nothing was sent; try again",
            .conflict)
    }

    /// Rejects a duplicate of a recent broadcast, so that a client that retries its request does not mail everyone twice.
    ///
    /// - Returns: The warnings, and the cancelled broadcasts that this one would repeat if they had queued mail.
    private func checkForDuplicates(includingUnstarted: Bool) async throws(ServiceError) -> (
        warnings: [String], cancelled: [Launch.OtherBroadcast]
    ) {
        let id = broadcast.id
        let new = draft.definition
        let now = await services.state.time()
        var others = try await store.unfinished(at: now).filter {
            $0.definition.list.key == new.list.key && $0.id != id
        }
        guard others.count < Self.maximumUnfinishedBroadcasts else {
            throw ServiceError(
                "a key can have at most \(Self.maximumUnfinishedBroadcasts) unfinished broadcasts; wait, or cancel one",
                .conflict)
        }
        guard request.again != true else { return ([], []) }
        let unfinished = Set(others.map(\.id))
        // While the clocks disagree, any of the latest broadcasts may have started a moment ago.
        let isTimeAgreed = Clock.agreedWall(grace: .zero) != nil
        try await store.forEach(at: now) { broadcast in
            if broadcast.id != id, !unfinished.contains(broadcast.id) { others.append(broadcast) }
            return now - broadcast.id.ulid.time < .days(1) || broadcast.id.description > new.restOf ?? "~"
                || !isTimeAgreed && others.count < 200
        }
        let start = new.sendAt.flatMap { WallTime(rfc3339: $0) } ?? (isTimeAgreed ? now : nil)
        var warnings: [String] = []
        var cancelled: [Launch.OtherBroadcast] = []
        for other in others where other.definition.list == new.list && (other.isStarted || includingUnstarted) {
            let start = start ?? other.startTime
            let hasQueued = other.progress.cursor.queued > 0
            if let warning = try other.checkOverlap(with: new, starting: start, hasQueued: hasQueued) {
                warnings.append(warning)
            }
            guard other.isCancelled else { continue }
            do { _ = try other.checkOverlap(with: new, starting: start, hasQueued: true) } catch {
                cancelled.append(Launch.OtherBroadcast(other.id, other.status, conflictError: error))
            }
        }
        return (warnings, cancelled)
    }
}

extension Broadcast {
    fileprivate var status: BroadcastStatus {
        BroadcastStatus(
            isStarted: isStarted, isCancelled: isCancelled, finalMessageCount: isFinished ? progress.cursor.queued : nil
        )
    }

    fileprivate var asAbandoned: BroadcastLauncher.Launch.OtherBroadcast {
        let conflict = ServiceError(
            "the broadcast \(id) seemed abandoned and was cancelled just as it started; to reach the "
                + "other contacts, add --rest-of \(id)", .conflict)
        return .init(id, status, conflictError: conflict)
    }

    /// Throws if a new broadcast to the same list would repeat this one, and returns a warning if it might.
    fileprivate func checkOverlap(with new: Definition, starting newStart: WallTime, hasQueued: Bool)
        throws(ServiceError)
        -> String?
    {
        let (old, subject) = (definition, "the broadcast \(id) (\(state.rawValue))")
        if let earlier = new.restOf, earlier == old.restOf {
            throw ServiceError("\(subject) already has the rest of \(earlier); to repeat it, add --again", .conflict)
        }
        guard !isCancelled || hasQueued && new.restOf == nil else { return nil }
        let isPending = [.scheduled, .sending, .paused].contains(state)
        let isNear =
            max(newStart - startTime, startTime - newStart) < .hours(12) || state == .sending || state == .paused
        let hasAudience = old.filter.map { try? Filter($0) } == new.filter.map { try? Filter($0) }
        let remedy =
            isCancelled
            ? "to reach only the other contacts, add --rest-of \(id)"
            : "to replace it, run baton broadcast cancel \(id)"
        let content = "version \(old.templateVersion) of \(old.template)"
        if hasAudience, isNear, old.template == new.template, isPending || old.templateVersion == new.templateVersion {
            throw ServiceError(
                "\(subject) has the same audience and template (\(content)); "
                    + (isPending || isCancelled ? "\(remedy); " : "") + "to send both, add --again", .conflict)
        }
        let isSimilar = hasAudience && isNear || old.template == new.template && isPending
        return isSimilar && (isPending || isCancelled) ? "\(subject) has \(content) for the same list; \(remedy)" : nil
    }
}
