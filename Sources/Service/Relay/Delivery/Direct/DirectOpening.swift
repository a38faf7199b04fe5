internal import EventLoop
internal import Glibc
internal import Node
internal import Primitives
internal import Routing
internal import SMTP

/// Collects the failures of a recipient domain's MX hosts, and picks the one to report.
struct MXFailureCollector {
    /// The error of the last connection attempt.
    var connectionError: ConnectionError?
    /// A local system error prevented a connection, so the recipient domain is not at fault.
    private(set) var hasLocalCause = false
    private var domainFailure: DomainFailure?
    private var anyHostResponded = false
    private var anyHostFailedTLS = false
    /// With several source addresses, one that this machine lacks must not stop the others.
    var hasOtherSourceAddresses = false

    /// The failure to attribute to the domain; nil if there is none, or the cause was local.
    var reportableFailure: DomainFailure? {
        guard !hasLocalCause, var domainFailure else { return nil }
        domainFailure.gotNoResponse = !anyHostResponded
        domainFailure.isAboutTLS = anyHostFailedTLS
        return domainFailure
    }

    /// A permanent failure never replaces a transient one: the mail waits as long as one host may recover.
    mutating func add(_ failure: DomainFailure) {
        if !failure.gotNoResponse { anyHostResponded = true }
        if failure.isAboutTLS { anyHostFailedTLS = true }
        // What a host has said is more useful than that a later one is dead.
        if domainFailure?.refusal != nil, failure.refusal == nil { return }
        if let domainFailure, domainFailure.reply.isTransient, failure.reply.isPermanent { return }
        domainFailure = failure
    }

    mutating func add(_ failure: ConnectionSetupFailure, at target: UpstreamAddresses.Target, from source: String?) {
        if case .system(let error)? = connectionError, !hasOtherSourceAddresses || error.errorNumber != EADDRNOTAVAIL {
            hasLocalCause = true
        }
        if failure.stage == .connect, let reply = failure.reply {
            // No server has replied yet at this stage: Baton generated this reply, because the connection leads back to itself.
            return add(DomainFailure(reply, remote: target.displayName))
        }
        var found = DomainFailure(failure, remote: target.displayName)
        found.sourceAddress = source
        if failure.stage == .startTLS, let reason = target.tls?.requiredBy, !reason.isEmpty {
            found.reply = Reply(451, 4, 7, 5, "\(reason) requires authenticated TLS: \(failure.text)")
        }
        switch connectionError {
        case .timedOut?, .unreachable?: break
        default: found.gotNoResponse = false
        }
        add(found)
    }
}

extension UpstreamConnection {
    /// Tries a domain's MX hosts by preference (RFC 5321 §5.1). Addresses that have recently failed come last.
    func open(for direct: DirectTarget, _ exchangers: MXResolver) async {
        let domain = direct.domain
        let found =
            if let hosts = direct.hosts { Result<_, DomainFailure>.success(hosts) } else {
                await exchangers.hosts(of: domain, route.upstream)
            }
        let hosts: MailHosts
        switch found {
        case .success(let known): hosts = known
        case .failure(let failure): return mxFailures.add(failure)
        }
        mxFailures.hasOtherSourceAddresses = route.upstream.sourceAddresses.count > 1
        var later: [UpstreamAddresses.Target] = []
        var left = MXResolver.maximumAddressAttempts
        let names = hosts.inConnectionOrder()
        for host in names where left > 0 && !isQuitting {
            switch await exchangers.targets(at: host, among: hosts, of: domain, route.upstream) {
            case .failure(let failure): mxFailures.add(failure)
            case .success(let targets):
                // One host with many dead addresses must leave attempts for the others.
                let reserved = host == names.last ? 0 : left / 2
                let usable = route.addresses.ordered(targets, for: direct.sourceAddresses.first).filter {
                    route.addresses.mayConnect(to: $0.address, from: direct.sourceAddresses)
                }
                let failing = failingAddresses
                later += usable.filter { failing.contains($0.displayName, at: Clock.instant()) }
                var untried = usable.filter { !failing.contains($0.displayName, at: Clock.instant()) }[...]
                while left > reserved, let target = untried.popFirst() {
                    left -= 1
                    if await tryMXAddress(target, before: untried + later, among: hosts) { return }
                }
            }
        }
        var untried = failingAddresses.ordered(later, named: \.displayName, at: Clock.instant()).prefix(left)
        while let target = untried.popFirst() {
            if await tryMXAddress(target, before: untried, among: hosts) { return }
        }
        if mxFailures.reportableFailure == nil, !mxFailures.hasLocalCause {
            let reason = "No MX host can be reached from the configured source addresses"
            mxFailures.add(DomainFailure(Reply(451, 4, 4, 1, reason)))
        }
    }

    /// Tries one address. Returns true if no other is needed: the connection is ready, or no longer wanted.
    private func tryMXAddress(
        _ target: UpstreamAddresses.Target, before others: ArraySlice<UpstreamAddresses.Target>, among hosts: MailHosts
    ) async -> Bool {
        // A site with several hosts gets its second session at the next host.
        let others = hosts.isSingleHost ? others : []
        if await tryAddress(target, before: others, tls: target.tls?.mode ?? route.upstream.tls) { return true }
        mxFailures.add(
            failure ?? ConnectionSetupFailure(stage: .connect, text: "\(target.displayName): no response"), at: target,
            from: usedSourceAddress)
        return false
    }
}
