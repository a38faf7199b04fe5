internal import EventLoop
internal import Node
internal import Primitives
internal import Routing
internal import SMTP

/// What is known so far of why a domain can't be reached.
struct DirectFailure {
    /// The last attempt to connect ended so.
    var connecting: ConnectionError?
    /// The machine itself refused to connect: no domain's fault.
    private(set) var isOwn = false
    private var domain: DomainFailure?
    private var isAnyHeard = false

    /// Nil when it speaks of this machine.
    var found: DomainFailure? {
        guard !isOwn, var domain else { return nil }
        domain.isSilent = !isAnyHeard
        return domain
    }

    /// While one host may be better later, the mail waits, whatever is wrong with others.
    mutating func add(_ failure: DomainFailure) {
        if !failure.isSilent { isAnyHeard = true }
        if let domain, domain.reply.isTransient, failure.reply.isPermanent { return }
        domain = failure
    }

    mutating func add(_ failure: UpstreamFailure, at target: UpstreamAddresses.Target, from source: String?) {
        if case .system? = connecting { isOwn = true }
        if failure.stage == .connect, let reply = failure.reply {
            // Our own: the host is this relay.
            return add(DomainFailure(reply, remote: target.remote))
        }
        var found = DomainFailure(failure, remote: target.remote)
        found.source = source
        if failure.stage == .startTLS, let reason = target.demand?.reason, !reason.isEmpty {
            found.reply = Reply(451, 4, 7, 5, "\(reason) requires authenticated TLS: \(failure.text)")
        }
        switch connecting {
        case .timedOut?, .unreachable?: break
        default: found.isSilent = false
        }
        add(found)
    }
}

extension UpstreamConnection {
    /// Tries a recipient domain's hosts, the preferred ones first (RFC 5321 §5.1); addresses that were silent lately come last.
    func open(for domain: DirectDomain, _ exchangers: MailExchangers) async {
        let hosts: [MailHost]
        switch await exchangers.hosts(of: domain.name) {
        case .success(let found): hosts = found
        case .failure(let failure): return directFailure.add(failure)
        }
        let policy = domain.isTLSOptional ? nil : await exchangers.policy(of: domain.name, route.upstream)
        var later: [UpstreamAddresses.Target] = []
        var left = MailExchangers.maximumAddresses
        for host in hosts where left > 0 {
            switch await exchangers.targets(at: host, of: domain, policy, route.upstream) {
            case .failure(let failure): directFailure.add(failure)
            case .success(let targets):
                for target in route.addresses.ordered(targets, for: requestedSource)
                where left > 0 && route.addresses.mayConnect(to: target.address) {
                    if exchangers.isSilent(target.address) {
                        later.append(target)
                        continue
                    }
                    left -= 1
                    if await isOver(target, exchangers) { return }
                }
            }
        }
        for target in later.prefix(left) {
            if await isOver(target, exchangers) { return }
        }
        if directFailure.found == nil, !directFailure.isOwn {
            let reason = "No address of \(domain) can be reached from the configured source addresses"
            directFailure.add(DomainFailure(Reply(451, 4, 4, 1, reason)))
        }
    }

    /// True when there is nothing more to try: the connection stands, or is not wanted any more.
    private func isOver(_ target: UpstreamAddresses.Target, _ exchangers: MailExchangers) async -> Bool {
        if quits { return true }
        directFailure.connecting = nil
        let mode = target.demand?.mode ?? route.upstream.tls
        var opening = await open(target, tls: mode)
        // Encrypted or not, the mail goes: that is what opportunistic means (RFC 7435).
        if opening == .tlsFailed, mode == .opportunistic, !quits { opening = await open(target, tls: .off) }
        switch directFailure.connecting {
        case .timedOut?, .unreachable?: exchangers.wasSilent(target.address)
        default: exchangers.wasHeard(target.address)
        }
        if opening == .ready || quits { return true }
        directFailure.add(
            failure ?? UpstreamFailure(stage: .connect, text: "\(target.remote): no response"), at: target,
            from: usedSource)
        return false
    }
}
