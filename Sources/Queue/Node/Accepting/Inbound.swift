internal import Primitives

/// The state of mail acceptance.
package struct Inbound: Sendable {
    var arrivals = Arrivals()
    var repeats: Repeats
    var suspects = Suspects()
    var keys = KeyLookups()
    /// Usage counters for client limits. The host updates and queries them.
    package var clients = ClientBook()

    mutating func forgetLostPeers(_ now: Now) {
        if !repeats.lostPeers.isEmpty { repeats.lostPeers = repeats.lostPeers.filter { now.instant < $0.value.end } }
    }
}
