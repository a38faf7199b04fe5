internal import HTTP
internal import Node
internal import Primitives
internal import Relay

extension ClusterQueries {
    /// A message's events from each node's disk, merged. `trace` is nil if no node knows the message.
    func trace(_ id: MessageID) async -> (trace: TraceAnswer?, silent: [String]) {
        var traces: [TraceAnswer] = []
        if var own = await services.queue.trace(id) {
            own.knownBy = [await services.state.facts().name]
            traces.append(own)
        }
        guard reach == .cluster else { return (TraceAnswer.merged(traces), []) }
        let request = HTTPRequest(method: "GET", path: "/api/v1/trace/\(id)")
        var peers = await services.askPeers(request, timeout: PeerTimeout.listing)
        traces += peers.decoded(as: TraceAnswer.self).map(\.answer)
        return (TraceAnswer.merged(traces), peers.silent)
    }
}

extension AdminAPI {
    func trace(_ prefix: String, _ request: HTTPRequest) async throws(BadRequest) -> TraceAnswer {
        let (id, message) = try await identify(prefix, request)
        let (trace, silent) = await queries(request).trace(MessageID(id))
        guard var all = trace else {
            throw BadRequest(
                "message \(prefix) was not found in the queue or in the history"
                    + AdminAPI.missing(silent), status: 404)
        }
        all.message = message
        all.silent = silent
        if case .peer = scope { return all }
        await services.addVisits(to: &all)
        return all
    }

    /// The SMTP dialogues about a message, verbatim, from the nodes that had them.
    func dialogue(_ prefix: String, _ request: HTTPRequest) async throws(BadRequest) -> DialogueAnswer {
        let (id, _) = try await identify(prefix, request)
        let me = await services.state.facts().name
        let own = await services.queue.dialogues(of: MessageID(id)).map { DialogueAnswer.Transaction($0, node: me) }
        var answer = DialogueAnswer(id: id.description, transactions: own, silent: [])
        if !isLocal(request) {
            let question = HTTPRequest(method: "GET", path: "/api/v1/trace/\(id)/dialogue")
            var peers = await services.askPeers(question, timeout: PeerTimeout.listing)
            answer.transactions += peers.decoded(as: DialogueAnswer.self).flatMap(\.answer.transactions)
            answer.silent = peers.silent
        }
        answer.transactions.sort { ($0.lines.last?.time ?? "") < ($1.lines.last?.time ?? "") }
        return answer
    }

    /// A finished message is in no listing: the history knows it by the beginning of its id.
    private func identify(
        _ prefix: String, _ request: HTTPRequest
    ) async throws(BadRequest) -> (id: ULID, message: MessageAnswer?) {
        var whole = ULID(text: prefix)
        var message: MessageAnswer?
        do throws(BadRequest) {
            message = try await queries(request).message(prefix)
        } catch {
            guard error.status == 404 else { throw error }
            if whole == nil { whole = try await findFinished(prefix, request) }
            guard whole != nil else { throw error }
        }
        guard let id = whole ?? message.flatMap({ ULID(text: $0.id) }) else {
            throw BadRequest("\(prefix) is not a message id")
        }
        return (id, message)
    }
}

extension TraceAnswer {
    /// Copies of a journal hold the same frames: the same event from two nodes is one. A copy that lags knows less.
    static func merged(_ traces: [TraceAnswer]) -> TraceAnswer? {
        // One that knows only what was said after the 250 knows nothing of the message itself.
        guard
            var all = traces.max(by: {
                ($0.recipients.isEmpty ? 0 : 1, $0.events.count) < ($1.recipients.isEmpty ? 0 : 1, $1.events.count)
            })
        else { return nil }
        // Each is written down by one node.
        let feedback = traces.compactMap(\.feedback)
        all.feedback = feedback.isEmpty ? nil : feedback.reduce(into: TraceAnswer.Feedback()) { $0.add($1) }
        var seen = Set(all.events)
        for trace in traces {
            all.delivered = max(all.delivered, trace.delivered)
            all.finished = all.finished || trace.finished
            all.takeovers = max(all.takeovers, trace.takeovers)
            all.uncertain = all.uncertain || trace.uncertain
            all.events += trace.events.filter { seen.insert($0).inserted }
        }
        // Stable: what one journal tells of one instant stays in its order.
        all.events = all.events.enumerated().sorted { ($0.element.time, $0.offset) < ($1.element.time, $1.offset) }
            .map(\.element)
        all.knownBy = Set(traces.flatMap(\.knownBy)).sorted()
        return all
    }
}

extension TraceAnswer.Feedback {
    mutating func add(_ other: TraceAnswer.Feedback) {
        delivered += other.delivered
        deferred += other.deferred
        bounced += other.bounced
        complained += other.complained
    }
}
