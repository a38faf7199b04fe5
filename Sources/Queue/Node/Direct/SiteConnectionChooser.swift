internal import Primitives

/// Chooses among the connections to one site, for the site's next job.
struct SiteConnectionChooser {
    struct Candidate {
        enum State { case opening, idle, pipelinable, busy }

        let id: ConnectionID
        let session: DirectSession
        let state: State
        /// Whether its host and TLS are right for the job.
        let isSuitable: Bool
    }

    enum Decision {
        case use(ConnectionID)
        case open(from: [String], replacing: ConnectionID?)
        /// Wait for a turn or, without a need, for one of the site's own connections.
        case wait(SiteScheduler.AwaitedResource?)
    }

    /// How long a site may keep a connection while other sites wait for one.
    private static let connectionTimeSlice = Duration.seconds(1)

    let candidates: [Candidate]
    /// The source addresses that the job may use, best first.
    let sourceAddresses: [String]
    let health: SiteHealth
    let connectionLimit: Int
    let isAtNextHost: Bool
    let now: Instant

    /// - Parameter isAhead: Whether other sites are ahead of this one with the need.
    func decide(room: ConnectionCapacity, isAhead: (SiteScheduler.AwaitedResource) -> Bool) -> Decision {
        let suitable = candidates.filter { $0.isSuitable && sourceAddresses.contains($0.session.source) }
        let isContended = room.allowed > 0 && isAhead(.firstConnection)
        let kept = suitable.filter { !isContended || now - $0.session.since < Self.connectionTimeSlice }
        if let idle = kept.first(where: { $0.state == .idle }) { return .use(idle.id) }
        if suitable.contains(where: { $0.state == .idle }) { return .wait(.firstConnection) }
        let need: SiteScheduler.AwaitedResource =
            health.isSlow
            ? .slowConnection : candidates.allSatisfy { $0.state == .idle } ? .firstConnection : .extraConnection
        let opening = newConnection()
        if let opening, room.allows(need), !isAhead(need), !isContended { return opening }
        if let busy = kept.first(where: { $0.state == .pipelinable }) { return .use(busy.id) }
        return .wait(opening == nil ? nil : need)
    }

    /// Nil if the site should get no further connection now.
    private func newConnection() -> Decision? {
        let alike = candidates.filter { $0.session.usesNextMXHost == isAtNextHost }
        let opening = alike.count { $0.state == .opening }
        // Connections double as they become ready, so a site that never greets gets only one.
        guard opening < max(1, alike.count - opening) else { return nil }
        if isAtNextHost, alike.count(where: { $0.state != .idle }) >= max(1, connectionLimit / 2) { return nil }
        for replaced in [nil] + candidates.filter({ $0.state == .idle }).map({ Optional($0.id) }) {
            let remaining = candidates.filter { $0.id != replaced }
            let free = sourceAddresses.filter { source in
                remaining.count { $0.session.source == source } < health.connectionLimit(of: source, at: now)
            }
            if remaining.count < connectionLimit, !free.isEmpty { return .open(from: free, replacing: replaced) }
        }
        return nil
    }
}
