internal import MailHistory
package import Node
internal import Platform
internal import Primitives
internal import Synchronization

/// What a request changed, for the audit log. The action's name comes from the route.
package struct AuditedChange: Sendable {
    package var subject: String
    package var count: Int?
    /// For a route that serves several commands, the word to append to its audit action, such as `retry` in `queue retry`.
    package var actionSuffix: String?
    /// The ids of the affected messages, unless `subject` names them all.
    package var messageIDs: [String] = []

    package static let maximumListedNames = 3

    package init(_ subject: String, count: Int? = nil, actionSuffix: String? = nil) {
        self.subject = subject
        self.count = count
        self.actionSuffix = actionSuffix
    }

    package init(listing names: [String]) { self.init(AuditedChange.abbreviatedList(names), count: names.count) }

    package static func abbreviatedList(_ names: [String], of total: Int? = nil) -> String {
        let shown = names.prefix(maximumListedNames)
        let rest = (total ?? names.count) - shown.count
        return shown.joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : "")
    }
}

extension NodeServices {
    /// Records a change after it was made, on a majority of the nodes if possible.
    package func audit(_ change: AuditedChange, by caller: Caller, waitsForMajority: Bool = true) async {
        EnsureMode.current?.markChanged()
        guard let from = caller.clientAddress else { return }
        let now = await state.time()
        let id = ULID(
            high: UInt64(max(0, now.milliseconds)) << 16 | .random(in: 0..<1 << 16), low: .random(in: 0 ... .max))
        let entry = AuditEntry(
            id: id, by: caller.name, from: from, node: await state.processFacts().name,
            action: [caller.auditAction, change.actionSuffix].compactMap(\.self).joined(separator: " "),
            subject: change.subject, count: change.count, reason: caller.reason)
        let lists = AuditedMessages.lists(of: change.messageIDs, for: entry)
        // A stalled disk must not block commands. On timeout, the local write finishes later and peers get the entry directly.
        let isConfirmed = AtomicFlag()
        await TaskPool.wait(atMost: .seconds(5)) { [audit] in
            guard await audit.add([entry], lists) == nil else { return }
            if waitsForMajority, await !audit.awaitMajority(within: PeerTimeout.quickQuery) { return }
            isConfirmed.set()
        }
        if !isConfirmed.isSet { await sendToPeers(entry, lists) }
    }

    /// Audits a write to the cluster's records, and throws unless a majority has stored it.
    package func auditAndRequireMajority(_ outcome: RecordOutcome, as change: AuditedChange, by caller: Caller)
        async throws(ServiceError)
    {
        switch outcome {
        case .done: await audit(change, by: caller)
        case .refused(let reason): throw ServiceError(reason, .conflict)
        case .unanswered:
            // The request fails, but the record was written locally and will be replicated, so audit it.
            var pending = change
            pending.subject += ", not yet confirmed by a majority"
            await audit(pending, by: caller)
            throw ServiceError(
                "too few nodes responded; the change takes effect once a majority of "
                    + "the nodes has stored it (see baton status)",
                .unavailable)
        }
    }
}

private final class AtomicFlag: Sendable {
    private let value = Atomic(false)

    var isSet: Bool { value.load(ordering: .relaxed) }
    func set() { value.store(true, ordering: .relaxed) }
}

extension NodeServices {
    /// - Parameter form: The form in which the content was revealed, if not as the message itself.
    package func auditContentAccess(of ids: [String], as form: String?, by caller: Caller) async {
        var view = AuditedChange(listing: ids)
        if let form { view.subject += " (\(form))" }
        if ids.count > AuditedChange.maximumListedNames { view.messageIDs = ids }
        let viewer = Caller(
            name: caller.name, reason: caller.reason, clientAddress: caller.clientAddress, auditAction: "queue view")
        // An export must stay fast in a cluster that has lost its majority.
        await audit(view, by: viewer, waitsForMajority: false)
    }
}
