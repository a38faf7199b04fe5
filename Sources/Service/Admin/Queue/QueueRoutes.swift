internal import HTTP
internal import History
internal import NodeServices
internal import Primitives
internal import QueueControl

/// The routes that list, show and act on queued messages.
extension AdminAPI {
    func list(_ request: HTTPRequest) async throws(ServiceError) -> QueueListAnswer {
        let after = try request.value("after").map { text throws(ServiceError) in try Parse.id(text, "after") }
        return try await queue(request).list(
            ActionRequest.Filter(query: request.query), ids: request.query.filter { $0.name == "id" }.map(\.value),
            after: after, limit: request.limit(otherwise: 100))
    }

    func act(_ request: HTTPRequest) async throws(ServiceError) -> ActionAnswer {
        let example = #"{"verb": "retry", "ids": ["01J…"]}"#
        let asked: ActionRequest = try request.json(like: example)
        // Reject unknown filter keys, because ignoring a misspelled one would select more mail than intended.
        if let key = try (request.json(like: example) as FilterKeys).unknown, !(isPeer && key == "sender") {
            throw ServiceError("filter: unknown key \(key); expected \(FilterKeys.known.joined(separator: ", "))")
        }
        var answer = try await queue(request).act(asked, for: caller(request))
        if !isPeer { answer.affected = nil }
        return answer
    }

    func trace(_ prefix: String, _ request: HTTPRequest) async throws(ServiceError) -> TraceAnswer {
        let (id, message) = try await identify(prefix, request)
        let (trace, silent) = await queue(request).trace(MessageID(id), showsWholeLinks: mayOperate(request))
        guard var all = trace else {
            throw ServiceError(
                "message \(prefix) was not found in the queue or in the history"
                    + PeerAnswers.note(silent: silent), .notFound)
        }
        if all.labelsAreContent == true, !isPeer, !mayOperate(request) {
            all.labels = all.labels?.map { ($0.split(atFirst: "=")?.before ?? "") + "=(hidden)" }
        }
        all.message = message
        all.silent = silent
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
}

/// The keys of an action's filter as the client wrote them.
private struct FilterKeys: Decodable {
    struct AnyValue: Decodable {
        init(from decoder: any Decoder) {}
    }

    static let known: [String] = Mirror(reflecting: ActionRequest.Filter()).children.compactMap { $0.label }
        .filter { $0 != "sender" }

    let filter: [String: AnyValue]?

    var unknown: String? { filter?.keys.sorted().first { !Self.known.contains($0) } }
}
