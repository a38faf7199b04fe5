internal import Primitives
internal import Routing

/// A source address of an upstream that delivers directly. The property names are JSON keys of `status`.
package struct SourceStatus: Codable, Hashable, Sendable {
    package var node: String
    package var address: String
    package var helo: String
    package var sent: Int
    package var deferred: Int
    package var failed: Int
    /// From 0 to 100.
    package var trust: Int
    /// Up to ten of the providers and MX hosts that have blocked it in the last hour.
    package var blockedAt: [String]
}

extension SourceAddressMonitor {
    /// Every sender meets some odd or dead receivers, so it takes this many affected messages to make a problem.
    private static let blockedProblemThreshold = 3
    private static let unreachableProblemThreshold = 10

    func statuses(of upstream: Upstream, node: String, hostname: String, at now: Instant) -> [SourceStatus] {
        upstream.sourceAddresses.map { address in
            let own = statisticsByAddress[address]
            return SourceStatus(
                node: node, address: address, helo: upstream.helo(from: address) ?? hostname, sent: own?.sent ?? 0,
                deferred: own?.deferred ?? 0, failed: own?.failed ?? 0,
                trust: Int(((own?.recentDeliveryRate ?? 1) * 100).rounded()),
                blockedAt: blocks(of: address, at: now).filter(\.isExplicit).prefix(10).map(\.receiver.name))
        }
    }

    func problems(of upstream: Upstream, at now: Instant) -> [Problem] {
        (upstream.sourceAddresses.isEmpty ? [""] : upstream.sourceAddresses).compactMap { address in
            let all = blocks(of: address, at: now)
            let explicit = all.filter(\.isExplicit)
            let isNotable =
                explicit.reduce(0) { $0 + $1.affectedTransactionCount } >= Self.blockedProblemThreshold
                || explicit.contains { $0.receiver == .provider($0.receiver.name) }
            let notable =
                isNotable ? explicit : all.filter { $0.affectedTransactionCount >= Self.unreachableProblemThreshold }
            guard let worst = notable.first else { return nil }
            let source = address.isEmpty ? upstream.name : "\(address) (\(upstream.name))"
            let more = notable.count > 1 ? " and \(notable.count - 1) more" : ""
            return Problem(
                .sourceBlocked, severity: .warning, subject: source,
                summary:
                    "\(source) \(isNotable ? "is blocked at" : "gets no session at") \(worst.receiver.name)\(more), "
                    + "since \((now - worst.since).shortDescription) ago",
                remoteReply: worst.reply,
                effect: "that mail takes another address or upstream; without one, it waits"
                    + (isNotable ? " or bounces" : ""),
                automaticAction: "tries the address again with later mail",
                remedy: [
                    .step("check its DNS and blocklists", run: "baton doctor"),
                    .step("once it is fixed", run: "baton upstreams reset \(upstream.name)"),
                ]
            )
        }
    }
}
