internal import FoundationEssentials
package import Node
package import NodeServices
internal import Primitives

/// Commands on messages. Each command goes to the node that owns the message's journal. If the journal has no owner,
/// the outcome is `tryAgain` (`queue.md`, 'Commands').
extension QueueService {
    /// The number of commands that run concurrently. Each waits for the disk, and concurrent commands share one sync.
    private static let maximumConcurrentCommands = 64
    /// How long a cancelled message can be restored.
    private static let cancellationUndoPeriod = Duration.hours(24)

    package func performAction(_ asked: QueueActionRequest, for caller: Caller) async throws(ServiceError)
        -> QueueActionAnswer
    {
        var asked = asked
        asked.by = caller.name
        guard let verb = Command.Verb(rawValue: asked.verb) else {
            let names = Command.Verb.allCases.map(\.rawValue).joined(separator: ", ")
            throw ServiceError("verb: expected one of \(names), got \(asked.verb)")
        }
        // An empty selection must never mean everything.
        let ids = asked.ids ?? []
        guard !ids.isEmpty || !(asked.filter ?? .init()).isEmpty || asked.all == true else {
            throw ServiceError("expected ids, a filter, or \"all\": true")
        }
        guard ids.count <= RequestLimits.messagesPerAction else {
            throw ServiceError("ids: expected at most \(RequestLimits.messagesPerAction) in one request", .tooLarge)
        }
        if let empty = asked.filter?.query.items.first(where: {
            $0.value.isEmpty && ["to", "from", "messageId"].contains($0.name)
        }) {
            throw ServiceError("\(empty.name): an empty filter matches every message; give a value, or select all")
        }
        if verb == .restore {
            asked.filter = asked.filter ?? .init()
            asked.filter?.state = MessageStatus.State.cancelled.rawValue
        }
        if verb == .resend { asked.filter = try await resendFilter(asked.filter ?? .init(), isByID: !ids.isEmpty) }
        if verb != .redirect {
            asked.upstream = nil
        } else {
            let names = await services.state.status().upstreams.map(\.name)
            guard let upstream = asked.upstream, names.contains(upstream) else {
                throw ServiceError(
                    "upstream: expected one of \(names.joined(separator: ", ")), got \(asked.upstream ?? "nothing")")
            }
        }
        let answer: QueueActionAnswer
        if reach == .local {
            answer = try await performLocally(asked, verb)
        } else {
            answer =
                ids.isEmpty ? try await performOnAllNodes(asked, verb) : try await performOnMessages(ids, asked, verb)
        }
        if let change = AuditedChange(asked, answer) { await services.audit(change, by: caller) }
        return answer
    }

    /// Discards a sender's kept, unconfirmed mail. Otherwise a provider's block could cause a resend through another upstream.
    package func cancelUnconfirmedMail(of scope: SenderScope, for caller: Caller) async throws(ServiceError)
        -> QueueActionAnswer
    {
        var (action, filter) = (QueueActionRequest(verb: Command.Verb.cancel.rawValue), QueueActionRequest.Filter())
        (filter.sender, filter.state) = (scope, MessageStatus.State.unconfirmed.rawValue)
        action.filter = filter
        return try await performAction(action, for: caller)
    }

    /// Builds the filter for `resend`. Without ids it must name an upstream, or mail at healthy upstreams would be duplicated.
    private func resendFilter(_ given: QueueActionRequest.Filter, isByID: Bool) async throws(ServiceError)
        -> QueueActionRequest.Filter
    {
        var filter = given
        filter.state = MessageStatus.State.unconfirmed.rawValue
        guard given.state == nil || given.state == filter.state else {
            throw ServiceError("state: only unconfirmed mail can be resent; for queued mail use retry or redirect")
        }
        let status = await services.state.status()
        guard isByID || status.upstreams.contains(where: { $0.name == filter.upstream }) else {
            let names = status.upstreams.map(\.name).joined(separator: ", ")
            throw ServiceError("upstream: expected the upstream that has not confirmed the mail, one of \(names)")
        }
        return filter
    }

    // MARK: Bulk actions

    /// Acts on the selected messages that this node owns.
    private func performLocally(_ asked: QueueActionRequest, _ verb: Command.Verb) async throws(ServiceError)
        -> QueueActionAnswer
    {
        var filter = try (asked.filter ?? .init()).queueFilter(ids: asked.ids ?? [])
        // Releasing everything after an outage must not send mail early that its sender scheduled.
        filter.withoutScheduled =
            (verb == .retry || verb == .release) && filter.ids.isEmpty && filter.state == nil
        (filter.unfinishedOnly, filter.includesDeferredKeptMail) = (filter.ids.isEmpty, verb == .cancel)
        let (messages, matched) = await find(
            filter, isOnlyIDs: (asked.filter ?? .init()).isEmpty, limit: RequestLimits.messagesPerAction)
        let status = await services.state.status()
        let me = await services.state.processFacts().name
        let owners = JournalOwners(status, me: me)
        let counted = messages.filter(owners.isCountedLocally)
        let samples = counted.prefix(3).map { message in
            var sample = MessageAnswer(message, at: status.time, owner: owners.owner(of: message))
            sample.matchedRecipients = message.matchingRecipientIndices?.map { message.recipients[$0].address }
            return sample
        }
        var answer = QueueActionAnswer(
            verb: verb.rawValue, dryRun: asked.dryRun ?? false,
            matched: matched - (messages.count - counted.count),
            samples: samples,
            outcomes: [:], messages: [], remaining: matched - messages.count, silent: [])
        guard !answer.dryRun else { return answer }
        for message in counted where owners.owner(of: message) == nil {
            answer.recordOutcome(.tryAgain, message.id.description)
        }
        let mine = counted.filter { owners.owner(of: $0) == me }
        for (id, outcome) in await perform(verb, mine, asked) { answer.recordOutcome(outcome, id.description) }
        return answer
    }

    private func performOnAllNodes(_ asked: QueueActionRequest, _ verb: Command.Verb) async throws(ServiceError)
        -> QueueActionAnswer
    {
        // An invalid filter must fail before any node acts.
        _ = try asked.filter?.queueFilter(ids: [])
        // Run on all nodes in parallel, so that a bulk action takes only as long as the slowest node.
        async let peers = performOnPeers(asked)
        var answer = try await performLocally(asked, verb)
        for (node, other) in await peers {
            if let other { answer.add(other) } else { answer.silent.append(node) }
        }
        return answer
    }

    private func performOnPeers(_ asked: QueueActionRequest) async -> [(String, QueueActionAnswer?)] {
        let nodes = await services.otherNodes().map(\.name)
        return await withTaskGroup(of: (String, QueueActionAnswer?).self) { group in
            for node in nodes { group.addTask { (node, await performAction(asked, at: node)) } }
            var answers: [(String, QueueActionAnswer?)] = []
            for await answer in group { answers.append(answer) }
            return answers.sorted { $0.0 < $1.0 }
        }
    }

    /// Asks one node to act on the messages that it owns; nil if the node does not respond.
    private func performAction(_ asked: QueueActionRequest, at node: String) async -> QueueActionAnswer? {
        if await node == services.state.processFacts().name, let verb = Command.Verb(rawValue: asked.verb) {
            // Ignore errors: only an invalid filter or id throws, and both were validated when the messages were looked up.
            return try? await performLocally(asked, verb)
        }
        return await services.callPeer(Endpoints.queueAction, asked, on: node, timeout: PeerTimeout.command)
    }

    // MARK: Single messages

    private func performOnMessages(
        _ ids: [String], _ asked: QueueActionRequest, _ verb: Command.Verb
    ) async throws(ServiceError) -> QueueActionAnswer {
        let found = try await resolveMessageIDs(ids, asked.filter ?? .init())
        var answer = QueueActionAnswer(asked, matched: found.messages.count)
        (answer.samples, answer.silent) = (
            found.messages.prefix(3).map((asked.filter ?? .init()).withMatchedRecipients), found.silent
        )
        guard !answer.dryRun else { return answer }
        var byOwner: [String: [String]] = [:]
        for message in found.messages {
            guard let owner = message.owner else {
                answer.recordOutcome(.tryAgain, message.id)
                continue
            }
            byOwner[owner, default: []].append(message.id)
        }
        for (owner, ids) in byOwner.sorted(by: { $0.key < $1.key }) {
            for part in PeerMessage.idBatches(ids) { await forward(owner, part, asked, into: &answer) }
        }
        return answer
    }

    /// Sends an action to the owner of these messages. Messages that the owner no longer has count as `tryAgain`.
    package func forward(
        _ owner: String, _ ids: [String], _ asked: QueueActionRequest, into answer: inout QueueActionAnswer
    )
        async
    {
        var theirs = asked
        theirs.ids = ids
        guard let response = await performAction(theirs, at: owner) else {
            for id in ids { answer.recordOutcome("noAnswer", id) }
            if !answer.silent.contains(owner) { answer.silent.append(owner) }
            return
        }
        answer.addOutcomes(of: response)
        let lost = ids.count - response.outcomes.values.reduce(0, +)
        if lost > 0 { answer.outcomes[CommandAnswer.tryAgain.rawValue, default: 0] += lost }
    }

    /// Throws unless each id or prefix names exactly one message of the cluster.
    private func resolveMessageIDs(_ ids: [String], _ filter: QueueActionRequest.Filter) async throws(ServiceError)
        -> QueueListAnswer
    {
        var all = QueueListAnswer(matched: 0, messages: [], silent: [])
        var seen: Set<String> = []
        var scope = QueueActionRequest.Filter()
        if filter.state == MessageStatus.State.unconfirmed.rawValue { scope.state = filter.state }
        for part in PeerMessage.idBatches(Set(ids).sorted()) {
            var found = try await listAll(scope, ids: part)
            try await requireUniqueMatches(part, in: found, kind: scope.state ?? "queued")
            // A filter narrows the selection further.
            if !filter.isEmpty { found = try await listAll(filter, ids: found.messages.map(\.id)) }
            all.messages += found.messages.filter { seen.insert($0.id).inserted }
            all.silent = Set(all.silent + found.silent).sorted()
        }
        all.matched = all.messages.count
        return all
    }

    private func requireUniqueMatches(_ ids: [String], in found: QueueListAnswer, kind: String)
        async throws(ServiceError)
    {
        let known = found.messages.compactMap { ULID(text: $0.id) }
        let whole = Set(known)
        var unknown: String?
        for id in ids {
            let range = try Parse.idRange(id)
            // Look up complete ids in a set, because requests often have thousands of them.
            let isWhole = range.lowerBound == range.upperBound
            let named = isWhole ? whole.contains(range.lowerBound) ? 1 : 0 : known.count(where: range.contains)
            if named > 1 { throw ServiceError("\(id) matches \(named) message ids; give more characters", .conflict) }
            if named == 0 { unknown = unknown ?? id }
        }
        // Report unknown ids last: an ambiguous prefix ends the listing early, which makes later ids look unknown.
        guard let unknown else { return }
        throw await absence("no \(kind) message has the id \(unknown)", silent: found.silent)
    }

    /// Runs `maximumConcurrentCommands` commands at a time. The results are in the order of the messages.
    private func perform(
        _ verb: Command.Verb, _ messages: [MessageStatus], _ asked: QueueActionRequest
    ) async -> [(MessageID, CommandAnswer)] {
        let commands = messages.map { message in
            var command = Command(
                verb, message.id, by: asked.by ?? "admin", reason: asked.reason ?? "", upstream: asked.upstream ?? "")
            if verb == .cancel, asked.now != true { command.restorableFor = Self.cancellationUndoPeriod }
            command.recipients = message.matchingRecipientIndices.map { Set($0) }
            return command
        }
        return await withTaskGroup(of: (Int, CommandAnswer).self) { group in
            var answers = [CommandAnswer](repeating: .tryAgain, count: commands.count)
            var next = 0
            func begin() {
                guard next < commands.count else { return }
                let index = next
                next += 1
                group.addTask { (index, await services.queue.perform(commands[index])) }
            }
            for _ in 0..<Self.maximumConcurrentCommands { begin() }
            for await (index, answer) in group {
                answers[index] = answer
                begin()
            }
            return zip(commands, answers).map { ($0.message, $1) }
        }
    }
}

extension QueueActionRequest.Filter {
    fileprivate func withMatchedRecipients(_ message: MessageAnswer) -> MessageAnswer {
        var sample = message
        // Only the owner can evaluate `provider`.
        if provider == nil { sample.matchedRecipients = message.recipients.filter(selects).map(\.address) }
        return sample
    }

    private func selects(_ recipient: MessageAnswer.Recipient) -> Bool {
        // A cancelled recipient may still be restorable.
        if ["delivered", "failed", "expired"].contains(recipient.state) { return false }
        if let to, !SearchPattern(address: to).matches(recipient.address) { return false }
        if let upstream, recipient.upstream != upstream { return false }
        // "waiting" is short for "waiting for upstream".
        return state.map { recipient.state.hasPrefix($0) } ?? true
    }
}

extension QueueActionAnswer {
    /// The most messages whose outcome is listed individually.
    fileprivate static let maximumListedOutcomes = 1000
    package static let doneOutcomes = ["done", "unanswered"]
    static let unknownOutcomes = ["undecided", "noAnswer"]
    private static let possiblyAppliedOutcomes = doneOutcomes + unknownOutcomes

    package init(_ asked: QueueActionRequest, matched: Int) {
        self.init(
            verb: asked.verb, dryRun: asked.dryRun ?? false, matched: matched, samples: [], outcomes: [:], messages: [],
            remaining: 0, silent: [])
    }

    var affectedIDs: [String] { affected ?? [] }

    fileprivate mutating func recordOutcome(_ outcome: CommandAnswer, _ id: String) {
        recordOutcome(outcome.rawValue, id)
    }

    mutating func recordOutcome(_ outcome: String, _ id: String) {
        outcomes[outcome, default: 0] += 1
        if affected == nil { affected = [] }
        if QueueActionAnswer.possiblyAppliedOutcomes.contains(outcome) { affected?.append(id) }
        if messages.count < QueueActionAnswer.maximumListedOutcomes { messages.append(.init(id: id, outcome: outcome)) }
    }

    fileprivate mutating func add(_ other: QueueActionAnswer) {
        matched += other.matched
        remaining += other.remaining
        silent += other.silent
        samples = Array((samples + other.samples).sorted { $0.id < $1.id }.prefix(3))
        addOutcomes(of: other)
    }

    fileprivate mutating func addOutcomes(of other: QueueActionAnswer) {
        affected = affectedIDs + other.affectedIDs
        for (outcome, count) in other.outcomes { outcomes[outcome, default: 0] += count }
        messages += other.messages.prefix(max(0, QueueActionAnswer.maximumListedOutcomes - messages.count))
    }
}

extension AuditedChange {
    /// The audit entry for a queue action; nil if the action certainly changed nothing.
    fileprivate init?(_ asked: QueueActionRequest, _ answer: QueueActionAnswer) {
        let (done, unknown) = (QueueActionAnswer.doneOutcomes, QueueActionAnswer.unknownOutcomes)
        func sum(_ names: [String]) -> Int { names.reduce(0) { $0 + answer.outcomes[$1, default: 0] } }
        let isBulk = (asked.ids ?? []).isEmpty
        // A node that did not respond may have acted.
        let silent = isBulk ? answer.silent : []
        guard !answer.dryRun, sum(done + unknown) > 0 || !silent.isEmpty else { return nil }
        var parts = (asked.filter?.query.items ?? []).map { "\($0.name) \($0.value)" }.sorted()
        let ids = answer.affectedIDs
        if !isBulk { parts.insert(AuditedChange.abbreviatedList(ids, of: sum(done + unknown)), at: 0) }
        var subject = parts.isEmpty ? "every message" : parts.joined(separator: ", ")
        if answer.verb == "redirect" { subject += " to \(asked.upstream ?? "")" }
        if answer.verb == "cancel", asked.now == true { subject += ", permanently" }
        if sum(unknown) > 0 { subject += ", \(sum(unknown)) unconfirmed" }
        if !silent.isEmpty { subject += ", no response from \(AuditedChange.abbreviatedList(silent))" }
        self.init(subject, count: sum(done), actionSuffix: answer.verb)
        if isBulk || ids.count > AuditedChange.maximumListedNames { messageIDs = ids }
    }
}
