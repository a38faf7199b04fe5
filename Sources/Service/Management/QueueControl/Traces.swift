internal import HistoryRecording
internal import MailHistory
internal import NodeServices
package import Primitives

extension QueueService {
    /// A message's events from each node's disk, merged. `trace` is nil if no node knows the message.
    package func trace(_ id: MessageID, showsWholeLinks: Bool = false) async -> (trace: TraceAnswer?, silent: [String])
    {
        var traces: [TraceAnswer] = []
        let (me, notes) = await (services.state.processFacts().name, services.queue.notes(on: id))
        let reports = notes.filter(\.note.kind.isUpstreamReport)
        if var own = await services.queue.trace(id).map(TraceAnswer.init)
            ?? (reports.isEmpty ? nil : TraceAnswer(of: id))
        {
            own.add(reports.filter { $0.note.node == me })
            own.knownBy = [me]
            traces.append(own)
        }
        guard reach == .cluster else { return (TraceAnswer.merged(traces), []) }
        let peers = await services.gatherFromPeers(Endpoints.trace[id.description], timeout: PeerTimeout.listing)
        traces += peers.responses.map(\.answer)
        var all = TraceAnswer.merged(traces)
        // Add this node's copy of all notes, because the node that recorded a report may be gone.
        all?.add(notes, showsWholeLinks: showsWholeLinks)
        all?.subtractLateBounces()
        return (all, peers.silent)
    }

    /// The SMTP dialogues about a message, verbatim, from the nodes that had them.
    package func dialogue(_ id: ULID) async -> DialogueAnswer {
        let me = await services.state.processFacts().name
        let own = await services.queue.dialogues(of: MessageID(id)).map { DialogueAnswer.Transaction($0, node: me) }
        var answer = DialogueAnswer(id: id.description, transactions: own, silent: [])
        if reach == .cluster {
            let peers = await services.gatherFromPeers(Endpoints.dialogue[id.description], timeout: PeerTimeout.listing)
            answer.transactions += peers.responses.flatMap(\.answer.transactions)
            answer.silent = peers.silent
        }
        answer.transactions.sort { ($0.lines.last?.time ?? "") < ($1.lines.last?.time ?? "") }
        return answer
    }
}

extension TraceAnswer {
    fileprivate init(_ trace: Trace) {
        self.init(
            id: trace.id.description, accepted: trace.acceptedAt.rfc3339, sender: trace.sender,
            recipients: trace.recipients, bytes: trace.size.bytes, messageId: trace.messageIDField,
            delivered: trace.deliveredCount, finished: trace.isFinished, takeovers: trace.takeoverCount,
            uncertain: trace.mayBeDuplicated, labels: trace.labels.isEmpty ? nil : trace.labels,
            labelsAreContent: trace.areLabelsTemplateData ? true : nil, message: nil,
            events: trace.events.map {
                TraceAnswer.Event(
                    time: $0.time.rfc3339, node: $0.node, text: $0.summary, mark: $0.mark?.rawValue,
                    isSuppressed: $0.isSuppressed)
            }, knownBy: [], silent: [])
    }

    /// Merges the nodes' traces and drops duplicate events, because the copies of a journal hold the same frames unless they lag.
    static func merged(_ traces: [TraceAnswer]) -> TraceAnswer? {
        // A trace without recipients consists of feedback only, so it cannot be the base.
        func rank(_ trace: TraceAnswer) -> (Int, Int) {
            (trace.recipients.isEmpty ? 0 : 1, trace.events.count { $0.recipient == nil })
        }
        guard var all = traces.max(by: { rank($0) < rank($1) }) else { return nil }
        // Only one node records each feedback event, so the counts add up.
        let feedback = traces.compactMap(\.feedback)
        all.feedback = feedback.isEmpty ? nil : feedback.reduce(into: TraceAnswer.Feedback()) { $0.add($1) }
        var seen = Set(all.events)
        for trace in traces {
            // Use the delivery state only of a copy with extra events: a lagging copy may show `delivered` despite a resend.
            if trace.events.contains(where: { $0.recipient == nil && !seen.contains($0) }) {
                all.delivered = max(all.delivered, trace.delivered)
                all.finished = all.finished || trace.finished
            }
            all.labelsAreContent = all.labelsAreContent ?? trace.labelsAreContent
            all.takeovers = max(all.takeovers, trace.takeovers)
            all.uncertain = all.uncertain || trace.uncertain
            all.events += trace.events.filter { seen.insert($0).inserted }
        }
        // A stable sort keeps the order of simultaneous events of one journal.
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
