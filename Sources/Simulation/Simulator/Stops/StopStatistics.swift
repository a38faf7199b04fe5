/// What `StopRun` has checked, and how often it has met the limits of the guarantee.
package struct StopStatistics: Sendable {
    package var checkedRecipients = 0
    package var releases = 0
    /// Recipients that had a confirmed stop, and were delivered after its end.
    package var deliveredAfterStop = 0
    /// Transactions of a node that had been out of touch and lacked the stop, and those that an upstream accepted.
    package var unseenTransactions = 0
    package var unseenDeliveries = 0
    /// Transactions of a node that had lost the message's journal. Their final dot is never sent.
    package var formerOwnerTransactions = 0

    mutating func add(_ other: StopStatistics) {
        checkedRecipients += other.checkedRecipients
        releases += other.releases
        deliveredAfterStop += other.deliveredAfterStop
        unseenTransactions += other.unseenTransactions
        unseenDeliveries += other.unseenDeliveries
        formerOwnerTransactions += other.formerOwnerTransactions
    }

    var lines: [String] {
        guard checkedRecipients > 0 else { return [] }
        return [
            "stops: \(checkedRecipients) recipients of transactions checked, \(releases) released, "
                + "\(deliveredAfterStop) delivered after their stops",
            "stops: \(unseenTransactions) tried by a node that had not seen the stop (\(unseenDeliveries) delivered), "
                + "\(formerOwnerTransactions) by a former owner",
        ]
    }
}
