internal import FoundationEssentials
internal import HTTP
internal import MailHistory
internal import Primitives
internal import Relay
internal import SMTP
internal import Submission

/// Queues the messages of a backup, held and under new ids, each at most once.
///
/// Before a message is submitted, its new id is noted in the store; afterwards the note says `done`. After a crash in between,
/// the queue shows whether the message was accepted.
struct MessageRestore: Sendable {
    private static let done = "done"
    private static let maximumMessages = 1000

    let services: NodeServices
    let store: BackupStore

    func restore(_ messages: [BackupMessage]) async throws(BadRequest) -> RestorePartAnswer {
        guard messages.count <= MessageRestore.maximumMessages, Set(messages.map(\.id)).count == messages.count else {
            throw BadRequest("expected at most \(MessageRestore.maximumMessages) different messages in a part")
        }
        var answer = RestorePartAnswer()
        let notes = try await store.notes(messages.map(\.noteKey)).fromStore()
        let open = messages.filter { notes[$0.noteKey] != MessageRestore.done }
        let queued = try await queued(among: open.map(\.id) + open.compactMap { notes[$0.noteKey] })
        var finished: [String: String] = [:]
        var missing: [BackupMessage] = []
        for message in open {
            if notes[message.noteKey].map(queued.contains) == true {
                finished[message.noteKey] = MessageRestore.done
            } else if !queued.contains(message.id) {
                missing.append(message)
            }
        }
        let kept = try await withoutErased(missing)
        answer.counts.repeated = messages.count - missing.count
        answer.counts.erased = missing.flatMap(\.recipients).count - kept.flatMap(\.recipients).count
        let due = zip(kept, try await services.requireBackup().allotMessageIDs(kept.count)).map {
            (message: $0, id: $1)
        }
        if !due.isEmpty {
            try await store.note(Dictionary(uniqueKeysWithValues: due.map { ($0.message.noteKey, "\($0.id)") }))
        }
        var delay: Reply?
        for (message, outcome) in await submit(due) {
            switch outcome {
            case .queued(_, isRepeat: true): answer.counts.repeated += 1
            case .queued:
                answer.counts.held += 1
                answer.counts.heldBefore += message.wasHeld ? 1 : 0
            case .refused(let reply):
                if reply.isTransient { delay = reply } else { answer.rejected[message.id] = "\(reply)" }
                continue
            }
            finished[message.noteKey] = MessageRestore.done
        }
        if !finished.isEmpty { try await store.note(finished) }
        if let delay { throw BadRequest("the node cannot accept mail now: \(delay)", status: 503) }
        return answer
    }

    private func queued(among ids: [String]) async throws(BadRequest) -> Set<String> {
        guard !ids.isEmpty else { return [] }
        let found = try await ClusterQueries(services: services, reach: .cluster).list(
            .init(), ids: ids, limit: ids.count)
        guard found.silent.isEmpty else {
            throw BadRequest("cannot check the queue\(AdminAPI.missing(found.silent))", status: 503)
        }
        return Set(found.messages.map(\.id))
    }

    /// A message's new id would put an erased address back into the history.
    private func withoutErased(_ messages: [BackupMessage]) async throws(BadRequest) -> [BackupMessage] {
        let times = try messages.map { message throws(BadRequest) in try NodeServices.id(message.id, "id").time }
        guard let history = services.follower else { return messages }
        return try await history.export { files throws(DatabaseError) in
            try files.erasures.load()
            return zip(messages, times).compactMap { message, accepted -> BackupMessage? in
                var rest = message
                rest.recipients.removeAll { files.isErased($0.address, since: accepted) }
                return rest.recipients.isEmpty || files.isErased(rest.sender, since: accepted) ? nil : rest
            }
        }.fromHistory()
    }

    /// In parallel, so that they share their syncs.
    private func submit(_ due: [(message: BackupMessage, id: MessageID)]) async -> [(BackupMessage, ImportOutcome)] {
        await withTaskGroup(of: (BackupMessage, ImportOutcome).self) { group in
            for (message, id) in due {
                group.addTask { (message, await services.queue.submit(message.imported(as: id))) }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }
}

extension BackupMessage {
    fileprivate var noteKey: String { "message/\(id)" }

    /// Only messages that were not held are marked uncertain, so that releasing those leaves earlier holds in place.
    fileprivate func imported(as newID: MessageID) -> ImportedMessage {
        var message = ImportedMessage(
            id: id, sender: sender, recipients: recipients.map(\.address), user: user, content: Array(content),
            holdReason: "restored from a backup, where it was \(wasHeld ? "held" : "queued") as \(id)")
        message.isUncertain = !wasHeld
        message.options = options
        message.client = MailHistory.restoreClient
        message.newID = newID
        return message
    }
}
