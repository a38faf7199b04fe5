internal import Cluster
package import Primitives
package import SMTP

/// Decides whether clients proceed, wait or are refused (`protocol.md`, 'Admission').
extension Node {
    private struct Obstacle {
        let reply: Reply
        /// Whether it often ends within seconds, so that waiting is worthwhile.
        var mayPass = true
    }

    /// Waiting clients are reviewed after every event, and at least this often.
    static let waitingClientsReviewInterval = Duration.milliseconds(20)

    package mutating func admission(for need: Admission.Need, at now: Now) -> Admission {
        guard let obstacle = obstacle(to: need, ofClientSince: now.instant, at: now.instant) else { return .open }
        guard obstacle.mayPass else { return .refused(obstacle.reply) }
        waitingClients.recordInability(at: now.instant)
        return waitingClients.hasRoom(at: now.instant) ? .wait(obstacle.reply) : .refused(obstacle.reply)
    }

    /// Why the node is not ready, or nil. Balancers then send no new clients, and background work adds no mail.
    package mutating func readinessRefusal(at now: Now) -> Reply? {
        if let obstacle = obstacle(to: .transaction, ofClientSince: now.instant, at: now.instant) {
            return obstacle.reply
        }
        return diskSpace.isLow ? .diskLow : nil
    }

    /// Whether the node would accept mail if it had every confirmed change.
    package mutating func canStoreNewMail(at now: Now) -> Bool {
        !isDraining && !diskSpace.isLow && storageObstacle(at: now.instant) == nil
    }

    package var hasWaitingClients: Bool { waitingClients.count > 0 }

    /// Admits only the clients that arrive before this time, because the node may lack later changes.
    package mutating func limitAdmission(until end: Instant) {
        // A node with a slow disk may catch up too late to be ready, and still serve the clients that waited.
        if end > admitsUntil, storageObstacle(at: now.instant) == nil { waitingClients.recordAbility() }
        admitsUntil = end
    }

    mutating func requestAdmission(_ ticket: Ticket, for need: Admission.Need) {
        switch admission(for: need, at: now) {
        case .open: turn.emit(.admission(ticket, refusal: nil))
        case .wait: waitingClients.add(ticket, for: need, at: now.instant)
        case .refused(let reply): turn.emit(.admission(ticket, refusal: reply))
        }
    }

    /// Measures how long the node has been unable, even while no client asks.
    mutating func watchAbility() {
        if now.instant >= admitsUntil || storageObstacle(at: now.instant)?.mayPass == true {
            waitingClients.recordInability(at: now.instant)
        } else {
            waitingClients.recordAbility()
        }
    }

    mutating func reviewWaitingClients() {
        for need in Admission.Need.allCases {
            while let client = waitingClients.first(for: need) {
                let obstacle = obstacle(to: need, ofClientSince: client.arrival, at: now.instant)
                if obstacle?.mayPass == true, now.instant < client.deadline { break }
                waitingClients.removeFirst(for: need)
                turn.emit(.admission(client.ticket, refusal: obstacle?.reply))
            }
        }
    }

    // MARK: Obstacles

    private var isDraining: Bool { state == .draining || state == .drained }

    /// - Parameter arrival: A client needs only the changes that were confirmed before then.
    private mutating func obstacle(to need: Admission.Need, ofClientSince arrival: Instant, at now: Instant)
        -> Obstacle?
    {
        if need == .transaction && isDraining || need == .message && state == .drained {
            return Obstacle(reply: configuration.drainingReply, mayPass: false)
        }
        if need != .login, let obstacle = storageObstacle(at: now) { return obstacle }
        guard need != .message, arrival >= admitsUntil else { return nil }
        return Obstacle(reply: Reply(451, 4, 3, 2, "Not up to date with the other cluster nodes, try again"))
    }

    private mutating func storageObstacle(at now: Instant) -> Obstacle? {
        if configuration.upstreams.isEmpty {
            return Obstacle(
                reply: Reply(451, 4, 3, 5, "No upstream is configured: add one with baton setup"), mayPass: false)
        }
        if !diskSpace.hasRoomForMail(configuration, at: now) {
            // Discarding kept and cancelled mail may soon make room.
            return Obstacle(reply: .diskLow, mayPass: diskSpace.hasBecomeLow(within: Admission.longestWait, at: now))
        }
        if diskWatch.isStalled || state == .stalled {
            return Obstacle(reply: Reply(451, 4, 3, 2, "The disk is not responding, try again later or another server"))
        }
        let isCutOff = isInMinority && !isMutationEnabled(.minorityAccepts)
        guard !isCutOff, let current = journals.current, cluster.isActiveOwner(current) else {
            return Obstacle(reply: Reply(451, 4, 3, 2, "Too few cluster nodes are reachable, try again later"))
        }
        if !journals.replicasHaveSpace {
            return Obstacle(
                reply: Reply(452, 4, 3, 1, "Disk space is low on other cluster nodes, try again later"), mayPass: false)
        }
        if queue.count - kept.finishedButKeptCount >= configuration.maximumQueuedMessages {
            return Obstacle(reply: Reply(452, 4, 3, 1, "Too many messages are queued, try again later"), mayPass: false)
        }
        if journals.backlogBytes(of: current, stored: cluster.storedEnd(of: current))
            > configuration.maximumBacklog.bytes
        {
            return Obstacle(reply: .diskSlow)
        }
        return nil
    }
}

extension Reply {
    package static let diskLow = Reply(452, 4, 3, 1, "Disk space is low, try again later")
    static let diskSlow = Reply(451, 4, 3, 2, "The disk is slow, try again later")
}
