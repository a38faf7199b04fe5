internal import EventLoop
internal import MailHistory
internal import Node
internal import Primitives

extension MailHistory {
    /// The maximum number of rows to load. More would delay history recording for too long after start-up.
    private static let maximumLoadedDeliveries = 200_000
    private static let deliveriesPerBatch = 1000

    /// Tells the `Node` which addresses accepted mail before start-up, and from whom, so that it can recognise a provider's
    /// outage and a filter's rejection. Blocks.
    func loadRecentDeliveries(for gateway: any HistoryGateway) throws(DatabaseError) {
        var query = MailQuery()
        query.state = .delivered
        query.limit = MailHistory.deliveriesPerBatch
        query.until = Clock.wall()
        query.since = query.until + (.zero - Node.knownRecipientRetention)
        for _ in 0..<MailHistory.maximumLoadedDeliveries / query.limit {
            let rows = try find(query).rows
            guard let oldest = rows.last else { return }
            let deliveries = rows.map { (address: Array("\($0.localPart)@\($0.domain)".utf8), at: $0.id.ulid.time) }
            gateway.restorePastDeliveries(deliveries)
            gateway.recordPastDeliveries(from: Set(rows.map(DeliveredSender.init)))
            query.until = oldest.id.ulid.time + .milliseconds(-1)
        }
    }
}
