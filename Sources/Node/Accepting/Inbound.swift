internal import Cluster
internal import Primitives

/// Mail on its way in, and who sends it.
package struct Inbound: Sendable {
    var arrivals = Arrivals()
    var repeats: Repeats
    /// Who uses the relay, and how much. The shell asks it, and tells it what clients do.
    package var clients = ClientBook()

    mutating func forgetLostPeers(_ now: Now) {
        if !repeats.lostPeers.isEmpty { repeats.lostPeers = repeats.lostPeers.filter { now.instant < $0.value.end } }
    }

    mutating func heardOfTaken(_ messages: [TakenMessage], in journal: JournalID, _ now: Now) {
        for message in messages {
            repeats.accepts.count(
                RecentAccepts.Entry(
                    fingerprint: message.fingerprint, id: message.id, journal: journal, end: 0,
                    at: now.instant + (.zero - message.age)))
        }
    }
}
