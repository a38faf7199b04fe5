internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// Feeds the `SenderWatch`, and turns its findings into warnings and rules.
extension Node {
    var watchesSenders: Bool { configuration.watchesSenders }

    // MARK: Loops

    mutating func count(_ repetition: RepeatedContent, of key: MessageKey) {
        let (user, client) = (queue[key].userName, queue[key].clientAddress)
        senders.count(
            repetition, origin: queue[key].userOrClientHash,
            sender: { configuration.senderReputation.scope(user: user, client: client) },
            nodes: cluster.otherNodes.count + 1, at: now)
        holdSenders()
    }

    // MARK: Bounces and complaints

    mutating func countBounce(to address: Address, of job: Job, isDomainDead: Bool = false) {
        let key = job.message
        guard senders.blamesSender(address, job.provider, router, records, configuration, now) else {
            return
        }
        senders.countBounceOrComplaint(
            .init(
                scope: senders.watchedScope(key, queue, journals, configuration), time: now.wall.unixSeconds,
                counts: .init(bounced: 1),
                categories: queue[key].categories, nonexistentDomainHash: isDomainDead ? address.domainHash : nil),
            accepted: queue[key].accepted,
            at: now)
        holdSenders()
    }

    /// Counts a complaint, or a late hard bounce.
    mutating func countReport(_ event: FeedbackEvent, _ provider: ProviderID, isDomainDead: Bool = false) {
        guard let sentAt = event.sentAt,
            let sender = configuration.senderReputation.scope(user: event.user, client: event.client),
            senders.blamesSender(event.recipient, provider, router, records, configuration, now)
        else { return }
        let entry = SenderWatch.Entry(
            scope: senders.scope(of: sender, journal: event.journal, sentAt: sentAt), time: sentAt.unixSeconds,
            counts: event.kind == .complained ? .init(complained: 1) : .init(bounced: 1), categories: event.categories,
            nonexistentDomainHash: isDomainDead ? event.recipient.domainHash : nil)
        senders.countBounceOrComplaint(entry, accepted: event.message?.ulid.time ?? sentAt, at: now)
        holdSenders()
    }

    // MARK: Sharing, and volume

    /// Once per heartbeat: publishes this node's counts and applies holds. Every ten seconds it also checks for unusual volume.
    mutating func reviewSenders() {
        let nodes = cluster.otherNodes.count + 1
        if let value = senders.takeGossipUpdate(incarnation: configuration.incarnation, nodes: nodes, at: now) {
            cluster.publishGossip(SenderGossip.gossipKey, value)
        }
        holdSenders()
        writeInternalRecords(senders.reviewVolumes(records, clock, now))
    }

    // MARK: Holds and warnings

    private mutating func holdSenders() {
        while let (scope, reason) = senders.takeHold(at: now) {
            // The finding stays a warning if there are too many rules already.
            guard configuration.senderReputation.policy == .hold,
                rules.all.count < MailRule.maximumCount / 2
            else { continue }
            // A broadcast that has finished has no mail to hold.
            if let id = scope.broadcast.flatMap({ ULID(text: $0) }), journals[JournalID(id)] == nil { continue }
            let rule = MailRule(automaticHoldOn: .sender(scope), reason: reason, at: now.wall)
            writeInternalRecords([rule.write])
        }
    }
}
