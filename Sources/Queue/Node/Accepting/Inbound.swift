internal import Primitives

/// The state of mail acceptance.
package struct Inbound: Sendable {
    var arrivals = Arrivals()
    var accepts = RecentAccepts()
    var reports = AcceptReports()
    var repeats: WaitingRepeats
    var suspects = Suspects()
    var keys: KeyLookups
    /// Usage counters for client limits. The host updates and queries them.
    package var clients = ClientBook()
}
