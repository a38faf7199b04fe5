internal import Primitives

/// Mail on its way in, and who sends it.
package struct Inbound: Sendable {
    var arrivals = Arrivals()
    var repeats: Repeats
    var keys = KeyLookups()
    /// Who uses the relay, and how much. The shell asks it, and tells it what clients do.
    package var clients = ClientBook()

    mutating func forgetLostPeers(_ now: Now) {
        if !repeats.lostPeers.isEmpty { repeats.lostPeers = repeats.lostPeers.filter { now.instant < $0.value.end } }
    }
}
