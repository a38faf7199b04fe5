internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// What the router knows about queued mail: its routes, the upstreams that remain for it, and the meaning of replies.
extension Router {
    /// Includes upstreams that a reload has removed.
    func index(of upstream: String) -> UpstreamID? { upstreams.upstreamIDs.first { upstreams[$0].name == upstream } }

    func mask(of names: [String]) -> UpstreamMask {
        names.compactMap { index(of: $0) }.reduce(0) { $0 | UpstreamMask.only($1) }
    }

    mutating func route(
        of recipient: Recipient, _ key: MessageKey, _ queue: borrowing MessageQueue, _ rules: MailRules, _ now: Now
    ) -> Int {
        let configured = configuredRoute(to: recipient.address, key, queue)
        guard let upstream = redirectTarget(of: recipient, now, rules),
            mayRedirect(from: configured, to: upstream, controlledBy: queue[key].controlProviders)
        else { return configured }
        return route(by: upstream)
    }

    /// The recipient's route without any redirect.
    func configuredRoute(to recipient: Address, _ key: MessageKey, _ queue: borrowing MessageQueue) -> Int {
        route(
            sender: queue[key].reversePath, recipient: recipient, marks: queue[key].matchedRoutes,
            controlledBy: queue[key].controlProviders)
    }

    /// The upstream that a command or rule has redirected this recipient to. Nil if there is none, or if this node's
    /// configuration lacks that upstream.
    func redirectTarget(of recipient: Recipient, _ now: Now, _ rules: MailRules) -> UpstreamID? {
        if recipient.redirectUpstream.isEmpty, rules.isEmpty { return nil }
        let name =
            recipient.redirectUpstream.isEmpty
            ? rules.redirection(to: recipient.address, at: now.wall) : recipient.redirectUpstream
        return name.flatMap(upstream(named:))
    }

    /// Whether the job's delivery window has closed since its try began. A try that began while the window was closed was forced by
    /// an operator, and proceeds.
    func hasWindowClosed(for job: Job, _ now: Now) -> Bool {
        !job.hasHadTransaction && nextWindowOpening(route: job.route, after: now.wall) != nil
            && nextWindowOpening(route: job.route, after: job.tryStartedAt) == nil
    }

    func usableUpstreams(for job: Job, _ queue: borrowing MessageQueue) -> Router.UpstreamMask {
        let isNullSender = queue[job.message].reversePath == nil
        return upstreamMask(route: job.route, isNullSender: isNullSender) & ~job.incapableUpstreams
            & monitor.usableUpstreams
    }

    func hasOtherUpstream(for job: Job, than lane: UpstreamID, _ queue: borrowing MessageQueue, _ now: Now) -> Bool {
        hasUsableUpstream(
            route: job.route, provider: job.provider, excluding: job.tried | job.incapableUpstreams | .only(lane),
            isNullSender: queue[job.message].reversePath == nil, at: now.instant)
    }

    /// Whether the recipient's route has an upstream that has not yet accepted this message for the recipient.
    mutating func hasOtherUpstream(
        for position: Int, of key: MessageKey, _ queue: borrowing MessageQueue, _ rules: MailRules, _ now: Now
    ) -> Bool {
        let recipient = queue[key].recipients[position]
        let route = route(of: recipient, key, queue, rules, now)
        return upstreamMask(route: route, isNullSender: false) & ~mask(
            of: recipient.failedUpstreams + [recipient.upstream]) != 0
    }

    func remainingUpstreams(for job: Job, _ queue: borrowing MessageQueue, _ now: Now)
        -> FailoverPolicy.RemainingUpstreams
    {
        let isNullSender = queue[job.message].reversePath == nil
        let excluded = job.tried | job.incapableUpstreams
        if hasUsableUpstream(
            route: job.route, provider: job.provider, excluding: excluded,
            isNullSender: isNullSender, at: now.instant)
        {
            return .usable
        }
        let untried = upstreamMask(route: job.route, isNullSender: isNullSender) & ~excluded
        if untried == 0 { return .nothing }
        return untried & ~monitor.disabledUpstreams == 0 ? .disabled : .unavailable
    }

    func senderAndDestinationNames(
        of key: MessageKey, _ recipient: UInt32, _ provider: ProviderID, _ queue: borrowing MessageQueue
    )
        -> UpstreamMonitor.MailDisplayNames
    {
        (queue[key].reversePath?.description ?? "<>", providerOrDomainName(of: key, recipient, provider, queue))
    }

    /// The provider's name, or the recipient's domain if it has no known provider.
    func providerOrDomainName(
        of key: MessageKey, _ recipient: UInt32, _ provider: ProviderID, _ queue: borrowing MessageQueue
    )
        -> String
    {
        provider == .other
            ? queue[key].recipients[Int(recipient)].address.domainKey : providers.name(provider)
    }

    /// Whose blocks apply to a job: its mailbox provider, or else its site, named by one host.
    func receiver(of job: Job, _ mail: DirectTry) -> SourceAddressMonitor.Receiver {
        job.provider == .other
            ? .site(String(mail.hosts.site.prefix { $0 != " " })) : .provider(providers.name(job.provider))
    }

    /// Classifies a reply with its provider's rules, ignoring any addresses and host names that it merely quotes.
    func classify(
        _ reply: Reply, at stage: Stage?, _ provider: ProviderID, _ message: MessageKey, _ recipient: UInt32,
        _ queue: borrowing MessageQueue, _ configuration: NodeConfiguration
    ) -> Classification {
        let addresses = [queue[message].reversePath, queue[message].recipients[Int(recipient)].address]
        return classifier.classify(
            reply, at: stage, provider: provider == .other ? nil : providers.name(provider),
            quoting: EchoedCommandText(
                addresses: addresses.compactMap { $0 },
                names: [configuration.hostname] + configuration.upstreams.flatMap(\.heloNames)))
    }

    func failoverContext(
        of recipient: UInt32, _ job: Job, _ source: LaneConnection.ResultOrigin, _ queue: borrowing MessageQueue,
        _ cluster: ClusterNode, _ configuration: NodeConfiguration, _ now: Now
    ) -> FailoverPolicy.Context {
        let key = job.message
        var context = FailoverPolicy.Context()
        context.isDirect = source.isDirect
        context.hasOtherUpstream = source.isDirect && hasOtherUpstream(for: job, than: source.lane, queue, now)
        context.hasKnownProvider = job.provider != .other
        context.isAuthoritative = monitor.authoritativeUpstreams.has(upstream: source.lane)
        context.deliversOtherMail = monitor.deliversOtherMail(
            source.lane, to: job.provider, at: now.instant)
        context.isDiverted = job.divertedTo == UInt8(source.lane.number)
        context.softBounce = configuration.softBounce
        context.hasPeers = cluster.journals[queue[key].journal]?.replicas.count ?? 1 > 1
        if let first = queue[key].recipients[Int(recipient)].accessRefusedSince {
            context.elapsedGracePeriod = now.instant - first
            context.hasDeliveredInGrace = monitor.results[source.lane].hasDelivered(since: first)
        }
        return context
    }

    /// Records which sender was rejected, so that the resulting slowdown does not affect other senders.
    mutating func recordSenderRefusal(
        _ assignment: LaneConnection.AssignedTransaction, of key: MessageKey, by lane: UpstreamID,
        _ queue: borrowing MessageQueue, _ now: Now
    ) {
        let sender = queue[key].senderKey
        monitor.recordRefusal(of: sender, at: .upstream(lane), now.instant)
        for recipient in assignment.recipients {
            monitor.recordRefusal(
                of: sender, at: queue.refusalSource(of: key, recipient, assignment.provider), now.instant)
        }
    }

    /// Failover aims at `routing.targetDelay`, and may use all of it.
    var overdueThreshold: Duration { settings.targetDelay + settings.targetDelay }

}
