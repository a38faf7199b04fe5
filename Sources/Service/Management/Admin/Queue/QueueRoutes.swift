internal import Campaigns
internal import ClusterHistory
internal import NodeServices
internal import Primitives
internal import QueueControl

/// The routes that list, show and act on queued messages.
extension AdminAPI {
    func listQueue(_ request: RoutedRequest, _ parameters: Query<QueueParameter>) async throws(ServiceError)
        -> QueueListAnswer
    {
        let after = try parameters[.after].map { text throws(ServiceError) in try Parse.id(text, "after") }
        return try await queue(request).list(
            permittedFilter(request, parameters), ids: parameters[all: .id],
            after: after, limit: request.limit(otherwise: 100))
    }

    func summarizeQueue(_ request: RoutedRequest, _ parameters: Query<QueueParameter>) async throws(ServiceError)
        -> QueueSummaryAnswer
    {
        try await queue(request).summary(permittedFilter(request, parameters), by: parameters[.by] ?? "to")
    }

    /// The selection in a query of the queue or the history. Throws if the caller's role may not use it.
    func permittedFilter<Name>(_ request: RoutedRequest, _ parameters: Query<Name>) throws(ServiceError)
        -> MailFilter
    {
        let selection = try MailFilter(query: parameters)
        // A list may come from the message's header, which a filter would let the role `read` guess.
        guard selection.list == nil || isPeer || hasOperateRole(request) else {
            throw ServiceError("list: this filter needs the role operate", .forbidden)
        }
        return selection
    }

    func performQueueAction(_ request: RoutedRequest, _ body: QueueActionRequest) async throws(ServiceError)
        -> QueueActionAnswer
    {
        // Reject unknown filter keys, because ignoring a misspelled one would select more mail than intended.
        let known = MailFilter.userKeys
        if let key = body.filterKeys.first(where: { !known.contains($0) }), !(isPeer && key == "sender") {
            throw ServiceError("filter: unknown key \(key); expected \(known.joined(separator: ", "))")
        }
        var body = body
        if !isPeer { (body.rules, body.cause, body.discardsKeptMail) = (nil, nil, nil) }
        var answer = try await queue(request).performAction(body, for: caller(request))
        if !isPeer { answer.affected = nil }
        if !isPeer, answer.remaining == 0 { answer.next = nil }
        return answer
    }

    /// One unfinished message, with the author and reason of its broadcast's pause.
    func queuedMessage(_ prefix: String, _ request: RoutedRequest) async throws(ServiceError) -> MessageAnswer {
        var message = try await queue(request).message(prefix)
        if let id = message.pausedBroadcast, let pause = await campaignService(request).broadcastStore.pause(of: id) {
            message.attributePause(by: pause.by, reason: pause.reason)
        }
        return message
    }

    func trace(_ prefix: String, _ request: RoutedRequest) async throws(ServiceError) -> TraceAnswer {
        let (id, message) = try await resolveMessageID(prefix, request)
        var (trace, silent) = await queue(request).trace(MessageID(id), showsWholeLinks: hasOperateRole(request))
        if !isPeer, message == nil { trace = try await completedFromHistory(trace, of: MessageID(id), request) }
        guard var all = trace else {
            throw await queue(request).absence(
                "message \(prefix) was not found in the queue or in the history", silent: silent)
        }
        if all.labelsAreContent == true, !isPeer, !hasOperateRole(request) {
            all.labels = all.labels?.map { ($0.split(atFirst: "=")?.before ?? "") + "=(hidden)" }
        } else if all.labelsAreContent == true {
            await auditContentAccess(of: [all.id], as: "template data", request)
        }
        all.message = message
        all.silent = silent
        all.completeUpTo = isPeer ? nil : services.history?.completeUpTo(ifBehindFor: .seconds(5))?.rfc3339
        return all
    }

    /// Resolves an id's prefix in the queue or, for a finished message, in the history.
    func resolveMessageID(
        _ prefix: String, _ request: RoutedRequest
    ) async throws(ServiceError) -> (id: ULID, message: MessageAnswer?) {
        var whole = ULID(text: prefix)
        var message: MessageAnswer?
        do throws(ServiceError) {
            message = try await queuedMessage(prefix, request)
        } catch {
            guard error.kind == .notFound || error.kind == .unavailable else { throw error }
            if whole == nil { whole = try await history(request).finishedMessageID(prefix) }
            guard whole != nil else { throw error }
        }
        guard let id = whole ?? message.flatMap({ ULID(text: $0.id) }) else {
            throw ServiceError("\(prefix) is not a message id")
        }
        return (id, message)
    }
}
