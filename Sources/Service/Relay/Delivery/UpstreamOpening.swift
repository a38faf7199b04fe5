internal import EventLoop
internal import Node
internal import Primitives
internal import Routing
internal import SMTP

/// Decides which of an upstream's addresses to try, and with which secret. `DirectOpening.swift` finds those of MX hosts.
extension UpstreamConnection {
    /// Tries the upstream's addresses until a connection is ready for mail.
    func open() async {
        if let directTarget, let exchangers = deliveries.mxResolver { return await open(for: directTarget, exchangers) }
        let targets: [UpstreamAddresses.Target]
        switch await route.addresses.targets() {
        case .success(let found): targets = found
        case .failure(let error):
            failure = ConnectionSetupFailure(stage: .connect, text: error.description)
            return
        }
        do throws(ConnectionSetupFailure) {
            secret = try await route.secrets?.secret()
            await open(targets)
            guard !isReady, !isQuitting, let rejected = secret, failure?.stage == .login, failure?.reply != nil else {
                return
            }
            // A rejected token may have been revoked, or its file replaced.
            secret = try await route.secrets?.secret(replacing: rejected)
            if secret?.text != rejected.text { await open(targets) }
        } catch {
            failure = error
        }
    }

    private func open(_ targets: [UpstreamAddresses.Target]) async {
        let ordered = route.addresses.ordered(targets, for: requestedSourceAddress)
        let failing = ordered.filter { route.addresses.isFailing($0.address) }
        var failedLogins = 0
        for target in ordered.filter({ !route.addresses.isFailing($0.address) }) + failing {
            if await tryAddress(target, tls: route.tls.mode) { return }
            // The other addresses have the same account, and every failed login may count towards locking it.
            if sendersToCheck != nil || observer != nil, failure?.stage == .login || failure?.stage == .mail { return }
            if failure?.isFailedLogin == true { failedLogins += 1 }
            // The second attempt covers one host with a broken user database.
            if failedLogins == 2 { return }
        }
    }

    /// Tries one address of a relay host or an MX host. Returns true if no other is needed: the connection is ready, or no longer
    /// wanted.
    func tryAddress(_ target: UpstreamAddresses.Target, tls mode: Upstream.TLSMode) async -> Bool {
        if isQuitting { return true }
        mxFailures.connectionError = nil
        let began = Clock.instant()
        var opening = await open(target, tls: mode)
        // Opportunistic TLS falls back to plaintext (RFC 7435).
        if opening == .tlsFailed, mode == .opportunistic, !isQuitting { opening = await open(target, tls: .off) }
        switch mxFailures.connectionError {
        case .cancelled?: break
        case .timedOut?, .unreachable?: route.addresses.record(isFailing: true, target.address)
        case nil where opening == .failed:
            let isSilent = failure?.stage == .greeting && Clock.instant() - began >= route.upstream.timeouts.greeting
            route.addresses.record(isFailing: isSilent || failure?.isFailedLogin == true, target.address)
        default: route.addresses.record(isFailing: false, target.address)
        }
        return opening == .ready || isQuitting
    }
}
