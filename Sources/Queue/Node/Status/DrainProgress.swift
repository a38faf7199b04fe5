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

        package init(listener: String, address: String, user: String, sent: Int) {
            self.listener = listener
            self.address = address
            self.user = user
            self.sent = sent
        }
    }

    package static let maximumClients = 20

    package var awaitsBalancer: Bool
    package var secondsLeft: Int
    package var connections: Int
    /// The first `maximumClients` of the open connections.
    package var busy: [Client]

    package init(awaitsBalancer: Bool, secondsLeft: Int, connections: Int, busy: [Client]) {
        self.awaitsBalancer = awaitsBalancer
        self.secondsLeft = secondsLeft
        self.connections = connections
        self.busy = busy
    }
}
