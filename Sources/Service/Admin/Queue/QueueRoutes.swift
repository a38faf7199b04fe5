internal import FoundationEssentials
internal import HTTP
internal import History
internal import NodeServices
internal import Primitives
internal import QueueControl

/// Reads the requests about queued messages.
extension AdminAPI {
    func list(_ request: HTTPRequest) async throws(ServiceError) -> QueueListAnswer {
        let after = try request.value("after").map { text throws(ServiceError) in try Parse.id(text, "after") }
        return try await queue(request).list(
            ActionRequest.Filter(query: request.query), ids: request.query.filter { $0.name == "id" }.map(\.value),
            after: after, limit: request.limit(otherwise: 100))
    }

    func act(_ request: HTTPRequest) async throws(ServiceError) -> ActionAnswer {
        let asked: ActionRequest
        let unknownKey: String?
        do {
            asked = try JSONDecoder().decode(ActionRequest.self, from: Data(request.body))
            unknownKey = try JSONDecoder().decode(FilterKeys.self, from: Data(request.body)).unknown
        } catch {
            throw ServiceError("expected JSON such as {\"verb\": \"retry\", \"ids\": [\"01J…\"]}")
        }
        // Ignoring a misspelled key would select more mail than was meant.
        if let key = unknownKey {
            throw ServiceError("filter: unknown key \(key); expected \(FilterKeys.known.joined(separator: ", "))")
        }
        var answer = try await queue(request).act(asked, for: caller(request))
        if !isPeer { answer.affected = nil }
        return answer
    }

    func trace(_ prefix: String, _ request: HTTPRequest) async throws(ServiceError) -> TraceAnswer {
        let (id, message) = try await identify(prefix, request)
        let (trace, silent) = await queue(request).trace(MessageID(id))
        guard var all = trace else {
            throw ServiceError(
                "message \(prefix) was not found in the queue or in the history"
                    + PeerAnswers.note(silent: silent), .notFound)
        }
        all.message = message
        all.silent = silent
        if isPeer { return all }
        await addVisits(to: &all, showsWholeLinks: mayOperate(request))
        return all
    }

    /// Resolves an id's prefix in the queue or, for a finished message, in the history.
    func identify(
        _ prefix: String, _ request: HTTPRequest
    ) async throws(ServiceError) -> (id: ULID, message: MessageAnswer?) {
        var whole = ULID(text: prefix)
        var message: MessageAnswer?
        do throws(ServiceError) {
            message = try await queue(request).message(prefix)
        } catch {
            guard error.kind == .notFound else { throw error }
            if whole == nil { whole = try await history(request).finishedMessage(prefix) }
            guard whole != nil else { throw error }
        }
        guard let id = whole ?? message.flatMap({ ULID(text: $0.id) }) else {
            throw ServiceError("\(prefix) is not a message id")
        }
        return (id, message)
    }

    private func addVisits(to trace: inout TraceAnswer, showsWholeLinks: Bool) async {
        for (address, visits) in zip(
            trace.recipients, await HistoryService(services).visits(of: trace.recipients.map { (trace.id, $0) }))
        {
            trace.events += visits.map { visit in
                let note =
                    visit.machine.isEmpty
                    ? "" : " (likely \(visit.machine == "scanner" ? "a scanner" : "a privacy proxy"))"
                let detail = showsWholeLinks ? visit.detail : visit.publicDetail
                let text = "\(address): \(visit.kind)\(detail.isEmpty ? "" : " " + detail)\(note)"
                return TraceAnswer.Event(time: visit.time.rfc3339, node: "", text: text, mark: nil, recipient: address)
            }
        }
        trace.events = trace.events.enumerated().sorted { ($0.element.time, $0.offset) < ($1.element.time, $1.offset) }
            .map(\.element)
    }
}

/// The keys of an action's filter as the client wrote them.
private struct FilterKeys: Decodable {
    struct AnyValue: Decodable {
        init(from decoder: any Decoder) {}
    }

    static let known: [String] = Mirror(reflecting: ActionRequest.Filter()).children.compactMap { $0.label }

    let filter: [String: AnyValue]?

    var unknown: String? { filter?.keys.sorted().first { !Self.known.contains($0) } }
}
