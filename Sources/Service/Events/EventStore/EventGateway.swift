package import Crashes
package import Primitives

/// What the `EventCollector` needs from the running node. Any thread or task may call it.
package protocol EventGateway: AnyObject, Sendable {
    var quarantine: QuarantinedItems { get }
    /// The upstreams that report deliveries themselves.
    var reportingUpstreams: Set<String> { get }

    func journalsToCollect() async -> [(id: JournalID, epoch: UInt64, range: Range<UInt64>)]
    func eventNoteEnds() async -> [JournalID: UInt64]
    func markCollected(_ journal: JournalID, upTo offset: UInt64)
    func reportUnreadable(_ journal: JournalID, from offset: UInt64, reason: String) async
}
