internal import EventLoop
internal import HTTP
internal import Primitives
internal import SMTPServer

/// What a draining node waits for before it hands over its journals.
package struct DrainProgress: Codable, Hashable, Sendable {
    package struct Client: Codable, Hashable, Sendable {
        /// The address of an SMTP listener, or the configuration key of an HTTP listener.
        package var listener: String
        package var address: String
        /// Empty without an SMTP login.
        package var user: String
        /// Messages or requests on this connection so far.
        package var sent: Int
    }

    fileprivate static let maximumClients = 20

    package var awaitsBalancer: Bool
    package var secondsLeft: Int
    package var connections: Int
    /// The first `maximumClients` of the open connections.
    package var busy: [Client]
}

extension NodeHost {
    /// Nil unless a drain is waiting for clients.
    var drainProgress: DrainProgress? {
        guard case .waitingForClients(let schedule) = draining.phase, let server else { return nil }
        let (time, limit) = (schedule.noticed ?? schedule.began, DrainProgress.maximumClients)
        let smtp = server.busySessions(openedBy: time, limit: limit)
        var busy = smtp.first.map {
            DrainProgress.Client(listener: $0.listener, address: $0.client, user: $0.user, sent: $0.messages)
        }
        var count = smtp.count
        for listener in draining.listeners {
            let clients = listener.all.filter { $0.opened <= time }
            count += clients.count
            busy += clients.sorted { $0.opened < $1.opened }.prefix(limit - busy.count).map {
                DrainProgress.Client(listener: listener.listener, address: $0.address, user: "", sent: $0.requests)
            }
        }
        let left = max(.zero, schedule.clientsEnd - Clock.instant())
        return DrainProgress(
            awaitsBalancer: schedule.noticed == nil, secondsLeft: Int(left.inSeconds.rounded(.up)), connections: count,
            busy: busy)
    }
}
