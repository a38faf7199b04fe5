internal import Cluster
internal import Journal
internal import MailHistory
internal import Node
internal import NodeServices
internal import Primitives
internal import QueueControl
internal import SMTP
internal import SQLiteDatabase
internal import Submission

/// Queues the messages of a backup under new ids, with every recipient held. Each message is queued at most once.
///
/// Before a message is submitted, a note in the store records its new id; afterwards the note changes to `doneMarker`. After
/// a crash between these steps, looking up the new id in the queue shows whether the message was accepted.
struct MessageRestore: Sendable {
    private static let doneMarker = "done"
    private static let maximumMessagesPerPart = 1000

    let services: NodeServices
    let store: BackupStore
    /// Where the messages come from. The reason for each new hold begins with this text.
    var holdReasonPrefix = "restored from a backup"

    func restore(_ messages: [BackupMessage]) async throws(ServiceError) -> RestorePartAnswer {
        guard messages.count <= MessageRestore.maximumMessagesPerPart, Set(messages.map(\.id)).count == messages.count
        else {
            throw ServiceError("expected at most \(MessageRestore.maximumMessagesPerPart) different messages in a part")
        }
        var answer = RestorePartAnswer()
        let messages = messages.filter { message in
            do throws(ServiceError) {
                try message.importedMessage(as: MessageID(try Parse.id(message.id, "id")), holdReasonPrefix)
                    .checkEnvelope()
                return true
            } catch {
                answer.rejected[message.id] = error.text
                return false
            }
        }
        let progress = try await store.progressMarkers(messages.map(\.progressKey)).unwrapStoreResult()
        let open = messages.filter { progress[$0.progressKey] != MessageRestore.doneMarker }
        let queued = try await queuedIDs(among: open.map(\.id) + open.compactMap { progress[$0.progressKey] })
        var finished: [String: String] = [:]
        var missing: [BackupMessage] = []
        for message in open {
            if progress[message.progressKey].map(queued.contains) == true {
                finished[message.progressKey] = MessageRestore.doneMarker
            } else if !queued.contains(message.id) {
                missing.append(message)
            }
        }
        let unerased = try await withoutErased(missing)
        let unfinished = try await FinishedMail(services: services).removed(from: unerased)
        answer.counts.repeated = messages.count - missing.count
        answer.counts.erased = missing.recipientCount - unerased.recipientCount
        answer.counts.finished = unerased.recipientCount - unfinished.recipientCount
        let due = zip(unfinished, await services.backup.allotMessageIDs(unfinished.count)).map {
            (message: $0, id: $1)
        }
        if !due.isEmpty {
            try await store.recordProgress(
                Dictionary(uniqueKeysWithValues: due.map { ($0.message.progressKey, "\($0.id)") }))
        }
        try await reassignCrashRecords(to: due)
        var delay: Reply?
        for (message, outcome) in try await submit(due) {
            switch outcome {
            case .queued(_, isRepeat: true): answer.counts.repeated += 1
            case .queued:
                answer.counts.held += 1
                answer.counts.heldBefore += message.lacksHolds || !message.heldAddresses.isEmpty ? 1 : 0
            case .refused(let reply):
                if reply.isTransient { delay = reply } else { answer.rejected[message.id] = "\(reply)" }
                continue
            }
            finished[message.progressKey] = MessageRestore.doneMarker
        }
        if !finished.isEmpty { try await store.recordProgress(finished) }
        if let delay { throw ServiceError("the node cannot accept mail now: \(delay)", .unavailable) }
        return answer
    }

    /// Gives the crash records of quarantined messages their new ids. The records were restored before the messages.
    private func reassignCrashRecords(to due: [(message: BackupMessage, id: MessageID)]) async throws(ServiceError) {
        let records = await services.records.records(prefix: Quarantine.prefix)
        let quarantine = Quarantine(records.map { RecordWrite($0) })
        var writes: [RecordWrite] = []
        for (message, id) in due {
            guard let entry = ULID(text: message.id).flatMap({ quarantine.entries[$0] }) else { continue }
            writes += entry.releaseWrites
            for var crash in entry.crashes {
                crash.item?.id = id.ulid
                writes.append(RecordWrite(key: crash.key, value: crash.encodedLine))
            }
        }
        guard !writes.isEmpty, await services.records.write(writes) != .done else { return }
        throw ServiceError("the quarantine could not be stored; see baton status, and repeat the restore", .unavailable)
    }

    func queuedIDs(among ids: [String]) async throws(ServiceError) -> Set<String> {
        guard !ids.isEmpty else { return [] }
        let found = try await QueueService(services).listAll(.init(), ids: ids)
        guard found.silent.isEmpty else {
            throw ServiceError("cannot check the queue\(PeerAnswers.errorSuffix(silent: found.silent))", .unavailable)
        }
        return Set(found.messages.map(\.id))
    }

    /// Drops erased recipients and mail from erased senders. Under a new id, such mail would postdate the erasure and be recorded.
    private func withoutErased(_ messages: [BackupMessage]) async throws(ServiceError) -> [BackupMessage] {
        let times = try messages.map { message throws(ServiceError) in try Parse.id(message.id, "id").time }
        guard let history = services.storage.historyEvenIfDisabled else { return messages }
        return try await history.runOnExportThread { files throws(DatabaseError) in
            try files.erasures.load()
            return zip(messages, times).compactMap { message, accepted -> BackupMessage? in
                var rest = message
                rest.recipients.removeAll { files.isErased($0.address, since: accepted) }
                return rest.recipients.isEmpty || files.isErased(rest.sender, since: accepted) ? nil : rest
            }
        }.unwrapHistoryRead()
    }

    /// Submits the messages in parallel, so that they share disk syncs.
    private func submit(_ due: [(message: BackupMessage, id: MessageID)]) async throws(ServiceError)
        -> [(BackupMessage, ImportOutcome)]
    {
        let imports = try due.map { one throws(ServiceError) in
            (one.message, try one.message.importedMessage(as: one.id, holdReasonPrefix))
        }
        return await withTaskGroup(of: (BackupMessage, ImportOutcome).self) { group in
            for (message, imported) in imports {
                group.addTask { (message, await services.queue.submit(imported)) }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }
}

extension [BackupMessage] {
    fileprivate var recipientCount: Int { reduce(0) { $0 + $1.recipients.count } }
}

extension BackupMessage {
    fileprivate var progressKey: String { "message/\(id)" }

    /// A recipient keeps its holds. One without a hold of its own is held as uncertain, which
    /// is all that `queue release --uncertain` ends.
    fileprivate func importedMessage(as newID: MessageID, _ source: String) throws(ServiceError) -> ImportedMessage {
        var message = ImportedMessage(
            sourceID: id, sender: sender, recipients: recipients.map(\.address), user: user, content: Array(content))
        (message.options, message.storedFields, message.holds) = (options, fields ?? [], try holds())
        message.client = AcceptRecord.restoreClientAddress
        message.newID = newID
        let reason = "\(source), where it was \(lacksHolds ? "held" : "queued") as \(id)"
        message.holdRemainingRecipients(for: lacksHolds ? .message : .uncertain, reason: reason)
        return message
    }
}
