package import EventStore
package import MailHistory
package import NodeServices
internal import Primitives
internal import SQLiteDatabase

/// Adds what the event log knows to the answers from the message history.
extension NodeServices {
    /// Empty until the cluster is finalized.
    package func eventReport(_ query: ReportQuery) async throws(ServiceError) -> EventReport {
        guard await state.eventServices() != nil else { return EventReport() }
        return try await withEvents { events throws(DatabaseError) in try await events.log.index.report(query) }
    }

}

extension HistoryService {
    /// Each recipient's visits, oldest first. Empty if the index fails (see `status`), so that the history is still shown.
    package func visits(of recipients: [(id: String, address: String)]) async -> [[Visit]] {
        let keys = recipients.map {
            (message: MessageID(ULID(text: $0.id) ?? ULID(high: 0, low: 0)), address: $0.address)
        }
        return (try? await services.state.eventServices()?.log.index.visits(of: keys)) ?? []
    }

    package func addVisits(to answer: inout FindAnswer) async {
        for (index, visits) in await visits(of: answer.mail.map { ($0.id, $0.recipient) }).enumerated()
        where !visits.isEmpty {
            answer.mail[index].opens = visits.count { $0.kind == "opened" }
            answer.mail[index].clicks = visits.count { $0.kind == "clicked" }
            answer.mail[index].unsubscribed = visits.last { $0.kind.hasSuffix("subscribed") }?.kind == "unsubscribed"
        }
    }
}

extension ReportAnswer {
    /// Adds engagement, links and rates.
    mutating func complete(with report: EventReport) {
        for index in rows.indices { rows[index].complete(with: report.groups[rows[index].key]?.engagement) }
        total.complete(with: report.total.engagement)
        links = report.links.isEmpty ? nil : report.links
    }
}

extension ReportAnswer.Row {
    package mutating func complete(with found: Engagement?) {
        func share(_ count: Int?, of base: Int?) -> Double? {
            guard let count, let base, base > 0 else { return nil }
            return min(1, Double(count) / Double(base))
        }
        engagement = found.flatMap { $0 == .zero ? nil : $0 }
        rates = Rates(
            delivery: share(delivered, of: delivered + bounced), bounce: share(bounced, of: delivered + bounced),
            complaint: share(complained, of: delivered), open: share(found?.opened, of: found?.trackedForOpens),
            click: share(found?.clicked, of: found?.trackedForClicks),
            unsubscribe: share(found?.unsubscribed, of: found?.listed))
    }
}
