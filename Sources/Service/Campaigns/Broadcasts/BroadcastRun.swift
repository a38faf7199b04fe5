internal import Contacts
internal import Coordination
internal import EventLoop
internal import Journal
internal import MailAPI
internal import Node
internal import NodeServices
internal import Primitives
internal import SendingAPI

/// Sends one broadcast while this node owns its journal. The state that a new owner needs is in the journal and the store.
struct BroadcastRun {
    static let cancellationReason = "the broadcast was cancelled"
    /// The maximum number of messages whose first delivery attempt has not finished.
    private static let maximumMessagesInFlight = 500
    private static let batchSize = 100
    /// Limits the queue, as `maximumMessagesInFlight` ignores deferred mail. Allows this many unfinished messages, plus
    /// one per four finished ones.
    private static let baseUnfinishedMessageLimit = 1000
    private static let maximumRecordedFailures = 20
    /// How long a broadcast may be missing from the store before it is abandoned: long enough to refill a damaged store.
    private static let missingFromStoreTimeout = Duration.hours(1)
    private static let progressPublishInterval = Duration.milliseconds(500)
    private static let idleInterval = Duration.milliseconds(200)

    private let host: BroadcastHost
    private let store: BroadcastStore
    private var mail: BulkMail?
    private var progress: Broadcast.Progress?
    private var missingFromStoreSince: WallTime?
    private var startStep = BroadcastStartStep.setStarted
    /// No more contacts are processed before this time. Set after an error, or when a limit is reached.
    private var retryAt: WallTime?
    /// A scheduled or paused broadcast gets no step before this time, however often other broadcasts get one.
    private(set) var idleUntil = Clock.instant()
    var lastError = ""

    init(_ host: BroadcastHost, _ store: BroadcastStore) { (self.host, self.store) = (host, store) }

    /// Does the next piece of work. Returns whether the journal has changed.
    mutating func step(_ status: ProducerStatus, at now: WallTime) async throws(ServiceError) -> Bool {
        // Start only once the store has caught up, or it could lack a pause, a cancellation or an unsubscribe.
        if progress == nil, await !host.services.storage.isStoreCaughtUp() { return false }
        // Before the broadcast is read: `baton reputation cancel` first cancels it, and then ends the hold.
        let held = status.inFlight == 0 && status.unfinished > 0 ? await host.heldSenders() : []
        guard var broadcast = try await store.find(status.journal, at: now) else {
            return await abandon(status, at: now)
        }
        missingFromStoreSince = nil
        if startStep != .complete, status.cursor.value == BroadcastCursor().encoded, !broadcast.isFinished {
            return try await announceStart(of: broadcast.id)
        }
        if !broadcast.isPaused, host.services.process.pipeline.quarantine.contains(broadcast.id.ulid) {
            // Store a quarantined broadcast as paused. On failure the next step retries.
            let pause = BroadcastPause(by: Node.systemActorName, reason: "it crashed a node")
            _ = try await store.setPaused(broadcast.id, pause)
            broadcast.isPaused = true
        }
        var progress = progress ?? broadcast.progress
        do { progress.cursor = try BroadcastCursor(encoded: status.cursor.value) } catch {
            throw ServiceError(
                "the cursor of the broadcast \(status.journal) cannot be read: \(error.reason)", .failed)
        }
        progress.inQueue = status.unfinished
        defer { self.progress = progress }
        let isExpanded = progress.cursor.isComplete(contacts: broadcast.definition.contacts)
        // Paused and held messages are not in flight either, although they may never have been tried.
        let isStopped = status.unfinished > 0 && (status.cursor.isPaused || broadcast.matchingHold(among: held) != nil)
        let isAllTried = isExpanded && status.inFlight == 0 && !isStopped
        // Mark it as sent only once its events are in the log, so that a report requested right afterwards is complete.
        if isAllTried, status.areEventsCollected, !broadcast.isCancelled {
            progress.sent = progress.sent ?? now.rfc3339
        }
        if broadcast.isCancelled ? status.retained == 0 : status.unfinished == 0 && progress.sent != nil {
            return try await finish(broadcast, progress, status)
        }
        var hasChanged = false
        // The store may have lost a pause or a cancellation too.
        if !broadcast.isCancelled, let awaited = await unreadableStops() {
            (progress.waitingFor, progress.isBlocked) = (awaited, false)
            idleUntil = Clock.instant() + .seconds(1)
        } else if status.cursor.isPaused != (broadcast.isPaused || broadcast.isCancelled) {
            hasChanged = await advanceCursor(
                status, to: ProducerCursorRecord(status.cursor.value, isPaused: !status.cursor.isPaused))
        } else if broadcast.isCancelled {
            hasChanged = await cancelMessages(of: broadcast)
        } else if isExpanded {
            (progress.waitingFor, progress.isBlocked) = (nil, false)
        } else if broadcast.isPaused || broadcast.state == .scheduled {
            // The obstacle may be gone by the time that the broadcast is resumed.
            (progress.waitingFor, progress.isBlocked) = (nil, false)
            idleUntil = Clock.instant() + BroadcastRun.idleInterval
        } else if !broadcast.awaitsClusterClockAgreement, now >= retryAt ?? now {
            hasChanged = await enqueueNextContacts(broadcast, status, &progress, at: now)
        }
        let interval =
            progress == broadcast.progress ? Broadcast.heartbeatInterval : BroadcastRun.progressPublishInterval
        // Also publish if `updated` is in the future, so that setting the clock back does not stop the heartbeat.
        if !broadcast.isFinished, !(.zero..<interval).contains(now - broadcast.progressUpdatedAt) {
            try await store.publish(progress, of: broadcast.id)
        }
        return hasChanged
    }

    /// What the broadcast waits for while the node cannot tell who may get mail.
    private func unreadableStops() async -> String? {
        await host.services.storage.unreadableStopSources().first.map { "the node's \($0.name); see baton status" }
    }

    /// Returns false if no majority responded; the next step then continues.
    private mutating func announceStart(of id: JournalID) async throws(ServiceError) -> Bool {
        while true {
            switch startStep {
            case .setStarted: guard try await store.setStarted(id) == .done else { return false }
            case .catchUpStore: guard await host.services.catchUpStore() else { return false }
            case .complete: return true
            }
            startStep.advance()
        }
    }

    /// Appends messages and the new cursor. False if the cursor or the owner has changed; the next step then rereads the cursor.
    private func advanceCursor(
        _ status: ProducerStatus, adding messages: [ProducedMessage] = [], to cursor: ProducerCursorRecord
    ) async
        -> Bool
    {
        await host.services.producers.performProducerRequest(
            .append(status.journal, old: status.cursor, messages, new: cursor))
            == .done
    }

    /// Abandons a broadcast that stays missing from the store. It was stored before its journal opened, so the store is damaged.
    private mutating func abandon(_ status: ProducerStatus, at now: WallTime) async -> Bool {
        let since = missingFromStoreSince ?? now
        missingFromStoreSince = since
        guard now - since > BroadcastRun.missingFromStoreTimeout, await host.services.storage.isStoreCaughtUp(),
            await unreadableStops() == nil
        else { return false }
        let reason = "\(status.journal) is not in the store, so its remaining contacts get no mail"
        host.services.process.log.log("broadcast-failed", .error, [.init("reason", reason)])
        return await advanceCursor(status, to: ProducerCursorRecord())
    }

    private func finish(_ broadcast: Broadcast, _ progress: Broadcast.Progress, _ status: ProducerStatus)
        async throws(ServiceError) -> Bool
    {
        let hasRest = !progress.cursor.isComplete(contacts: broadcast.definition.contacts)
        guard try await store.finish(broadcast, progress, keepingAudience: hasRest) == .done,
            await advanceCursor(status, to: ProducerCursorRecord())
        else {
            return false
        }
        host.services.process.log.log(
            "broadcast-finished", .info,
            [
                .init("id", broadcast.id.description), .init("state", progress.sent == nil ? "cancelled" : "sent"),
                .init("queued", String(progress.cursor.queued)), .init("failed", String(progress.cursor.failed)),
            ])
        return true
    }

    private func cancelMessages(of broadcast: Broadcast) async -> Bool {
        let ids = await host.services.producers.retainedMessages(
            in: broadcast.id, limit: BroadcastRun.maximumMessagesInFlight)
        return await withTaskGroup(of: CommandAnswer.self) { [queue = host.services.queue] group in
            for id in ids {
                group.addTask {
                    await queue.perform(Command(.cancel, id, by: "broadcast", reason: BroadcastRun.cancellationReason))
                }
            }
            return await group.reduce(false) { $0 || $1 == .done || $1 == .sent }
        }
    }

    // MARK: Expanding

    private mutating func enqueueNextContacts(
        _ broadcast: Broadcast, _ status: ProducerStatus, _ progress: inout Broadcast.Progress, at now: WallTime
    ) async -> Bool {
        let allowed =
            BroadcastRun.baseUnfinishedMessageLimit + (progress.cursor.queued - status.unfinished) / 4
            - status.unfinished
        (progress.isBlocked, retryAt) = (false, nil)
        guard status.inFlight + BroadcastRun.batchSize <= BroadcastRun.maximumMessagesInFlight, allowed > 0,
            status.remainingCapacity > 0
        else {
            progress.waitingFor =
                allowed <= 0
                ? "deferred or held messages to leave the queue"
                : status.remainingCapacity == 0 ? "room in the queue" : "upstreams"
            return false
        }
        do throws(ServiceError) {
            progress.waitingFor = nil
            let hasChanged = try await sendBatch(
                of: broadcast, status, limit: min(BroadcastRun.batchSize, status.remainingCapacity), &progress)
            if progress.waitingFor != nil { retryAt = now + .seconds(1) }
            return hasChanged
        } catch {
            (progress.waitingFor, progress.isBlocked) = (error.text, !error.isTransient)
            retryAt = now + .seconds(1)
            return false
        }
    }

    private mutating func sendBatch(
        of broadcast: Broadcast, _ status: ProducerStatus, limit: Int, _ progress: inout Broadcast.Progress
    ) async throws(ServiceError) -> Bool {
        let (list, contacts) = (broadcast.definition.list, broadcast.definition.contacts)
        var (cursor, suspended) = (progress.cursor, await suspendedDomains())
        let passes = (cursor.passes?.keys.sorted() ?? [BroadcastCursor.otherDomainsPassKey]).filter {
            cursor.nextContactIndex(in: $0) < contacts
        }
        guard let pass = passes.first(where: { !suspended.contains($0) }) else {
            throw ServiceError(
                "mail to \(passes.joined(separator: ", ")) is suspended; all other contacts are done", .conflict)
        }
        let start = cursor.nextContactIndex(in: pass)
        let ids = try await store.audience(of: broadcast.id, from: start, limit: limit)
        let found = try await ListStore(store: store.store).contacts(ids, in: list)
        guard found.count == ids.count else {
            throw ServiceError("this node's store lacks some of its contacts", .failed)
        }
        var due: [String: Contact] = [:]
        for case (let id, let contact?) in found where cursor.passKey(of: contact.domain) == pass {
            if !suspended.contains(contact.domain) || !cursor.postpone(contact.domain, from: start) {
                due[id] = contact
            }
        }
        var outcomes = try await prepare(ids.compactMap { due[$0] }, of: broadcast)[...]
        // The store may have been replaced while the batch was read.
        if let awaited = await unreadableStops() { throw ServiceError(awaited, .unavailable) }
        var messages: [ProducedMessage] = []
        var failures: [(id: String, address: String, reason: String)] = []
        batch: for (index, id) in zip(start..., ids) {
            var submission: Submission?
            if let contact = due[id] {
                guard let outcome = outcomes.popFirst() else { break }
                switch outcome {
                case nil: cursor.unsubscribed += 1
                case .suppressed: cursor.suppressed += 1
                case .failed(let reason):
                    cursor.failed += 1
                    failures.append((id, contact.address, reason))
                case .deferred(let reason):
                    progress.waitingFor = reason.redacting(contact.address)
                    break batch
                case .prepared(let prepared): (submission, cursor.queued) = (prepared, cursor.queued + 1)
                }
            } else if found[id] == .some(nil), pass == BroadcastCursor.otherDomainsPassKey {
                cursor.removed += 1
            }
            cursor.advance(pass, to: index + 1, contacts: contacts)
            if let submission { messages.append(ProducedMessage(submission, cursor: cursor.encoded)) }
        }
        guard cursor != progress.cursor,
            await advanceCursor(status, adding: messages, to: ProducerCursorRecord(cursor.encoded))
        else {
            return false
        }
        progress.cursor = cursor
        progress.inQueue += messages.count
        for (id, address, reason) in failures {
            host.services.process.log.log(
                "broadcast-contact-failed", .warning,
                [.init("id", broadcast.id.description), .init("to", address), .init("reason", reason)])
            guard progress.failures.count < BroadcastRun.maximumRecordedFailures else { continue }
            progress.failures.append(.init(contact: id, reason: reason.redacting(address)))
        }
        return true
    }

    /// The domains whose contacts have to wait.
    private func suspendedDomains() async -> Set<String> {
        let rules = await host.services.producers.rulesInForce()
        let waiting = rules.filter { $0.action == .hold || $0.action == .reject && $0.until != nil }
        return Set(waiting.compactMap { if case .toDomain(let domain) = $0.subject { domain } else { nil } })
    }

    /// Prepares messages for as many contacts as fit into a batch. The outcome is nil for an unsubscribed contact.
    private mutating func prepare(_ contacts: [Contact], of broadcast: Broadcast) async throws(ServiceError)
        -> [BulkSender.Outcome?]
    {
        let list = broadcast.definition.list
        let sender = try await host.sender(of: mail(of: broadcast), key: list.key)
        let optOuts = try await ListStore(store: store.store).optOuts(contacts.map(\.address), from: list)
        let subscribed = contacts.indices.filter { optOuts[$0] == nil }
        var prepared: ArraySlice<BulkSender.Outcome>
        do { prepared = try await sender.prepare(subscribed.map { .init(contacts[$0]) })[...] } catch {
            throw ServiceError(error)
        }
        let end = subscribed.dropFirst(prepared.count).first ?? contacts.count
        return optOuts[..<end].map { $0 == nil ? prepared.popFirst() : nil }
    }

    private mutating func mail(of broadcast: Broadcast) async throws(ServiceError) -> BulkMail {
        if let mail { return mail }
        let loaded = try await store.content(of: broadcast.id).mail(broadcast.definition, tag: broadcast.tag)
        mail = loaded
        return loaded
    }
}

extension String {
    /// Replaces the address in a failure reason, because erasure does not search the stored progress.
    fileprivate func redacting(_ address: String) -> String { replacing(bytes: address, with: "the recipient") }
}

extension Broadcast {
    /// Whether a scheduled broadcast must wait until a majority of the nodes agree on the time (`protocol.md`, 'Time').
    fileprivate var awaitsClusterClockAgreement: Bool {
        definition.sendAt != nil && progress.cursor.processedContactCount == 0 && Clock.agreedWall() == nil
    }
}
