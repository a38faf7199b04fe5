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
        var failedLogins = 0
        var untried = failingAddresses.ordered(
            route.addresses.ordered(targets, for: requestedSourceAddress), named: \.displayName, at: Clock.instant())[
                ...]
        while let target = untried.popFirst() {
            if await tryAddress(target, before: untried, tls: route.tls.mode) { return }
            // The other addresses have the same account, and every failed login may count towards locking it.
            if sendersToCheck != nil || observer != nil, failure?.stage == .login || failure?.stage == .mail { return }
            if failure?.isFailedLogin == true { failedLogins += 1 }
            // The second attempt covers one host with a broken user database.
            if failedLogins == 2 { return }
        }
    }

    var failingAddresses: FailingAddresses {
        let connection = sendersToCheck == nil && observer == nil ? id : nil
        return deliveries.host.withNode { $0.failingAddresses(of: upstreamName, for: connection, at: Clock.instant()) }
    }

    /// Tries one address of a relay host or an MX host. Returns true if no other is needed: the connection is ready, or no longer
    /// wanted.
    ///
    /// - Parameter others: The addresses for a second session, should this one defer the mail.
    func tryAddress(
        _ target: UpstreamAddresses.Target, before others: ArraySlice<UpstreamAddresses.Target>,
        tls mode: Upstream.TLSMode
    ) async -> Bool {
        if isQuitting { return true }
        mxFailures.connectionError = nil
        let began = Clock.instant()
        hasOtherAddress = others.contains { failingAddresses.isWorthSecondSession($0.displayName, at: began) }
        var opening = await open(target, tls: mode)
        // Opportunistic TLS falls back to plaintext (RFC 7435).
        if opening == .tlsFailed, mode == .opportunistic, !isQuitting { opening = await open(target, tls: .off) }
        if opening == .ready || isQuitting { return true }
        let isSilent =
            switch mxFailures.connectionError {
            case .timedOut?, .unreachable?: true
            default: failure?.reply == nil && Clock.instant() - began >= route.upstream.timeouts.greeting
            }
        if let found = failure.flatMap({ AddressFailure($0, isSilent: isSilent) }) {
            deliveries.host.feed(.addressFailed(upstream: upstreamName, address: target.displayName, found))
        }
        return false
    }
}
