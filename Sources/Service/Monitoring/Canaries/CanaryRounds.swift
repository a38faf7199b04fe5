internal import Configuration
internal import Node
internal import Platform
internal import Primitives
internal import Relay
internal import Routing
internal import SMTP

/// Starts a round of canaries after each interval, and after a change that may affect the results.
struct CanaryRounds {
    private let relay: RelayHandle
    private let store: CanaryStore
    /// Of what this node's last round used, including its own source addresses and passwords, which no record may reveal.
    private var localDigest: Int?
    private var sharedDigest: (of: Int, text: String)?

    init(_ relay: RelayHandle, _ store: CanaryStore) { (self.relay, self.store) = (relay, store) }

    mutating func startIfDue(_ configuration: Configuration, _ known: CanaryLedger) async {
        let settings = configuration.canary
        guard let from = settings.from else { return }
        let upstreams = await enabled(configuration.canaryUpstreams)
        let (local, shared) = digests(configuration, upstreams, keys: await relay.keys(for: from.domainKey))
        let hasLocalChange = localDigest ?? local != local
        localDigest = localDigest ?? local

        func dueTargets(_ ledger: CanaryLedger) -> [(upstream: Upstream, seeds: [Configuration.Seed])] {
            let hasChanged = hasLocalChange || ledger.lastScheduled?.settingsDigest != shared
            guard ledger.isRoundDue(every: settings.interval, hasChanged: hasChanged) else { return [] }
            return upstreams.map { upstream in
                (upstream, settings.seeds.filter { hasChanged || !ledger.isPaused(upstream.name, at: $0) })
            }
            .filter { !$0.seeds.isEmpty }
        }
        guard !dueTargets(known).isEmpty else { return }
        let sender = CanarySender(
            relay: relay, store: store, from: from, timeout: settings.timeout,
            occasion: .round(hexadecimal(randomBytes(8))),
            settingsDigest: shared)
        if await store.withClaim({ await sender.send(dueTargets($0), $0) }) != nil { localDigest = local }
    }

    private func enabled(_ upstreams: [Upstream]) async -> [Upstream] {
        await relay.read { node, _ in upstreams.filter { !node.isDisabled(upstream: $0.name) } }
    }

    private mutating func digests(_ configuration: Configuration, _ upstreams: [Upstream], keys: [DomainKey]) -> (
        local: Int, shared: String
    ) {
        var hasher = Hasher()
        hasher.combine(configuration.upstreams)
        hasher.combine(configuration.bounceMailboxes)
        hasher.combine(configuration.canary)
        hasher.combine(upstreams.map(\.name))
        hasher.combine(keys)
        // Tokens change all the time. `upstream-secret-unusable` reports a file that cannot be read.
        for case .password(let file)? in upstreams.map(\.login?.secret) {
            hasher.combine(try? SecretFile.readText(file))
        }
        let local = hasher.finalize()
        if let sharedDigest, sharedDigest.of == local { return (local, sharedDigest.text) }
        let parts =
            [configuration.canaryChecksumInput] + upstreams.map(\.name)
            + keys.map { $0.recordName + KeyRecord($0.key).text }
        let shared = parts.joined(separator: " ").shortDigest
        sharedDigest = (local, shared)
        return (local, shared)
    }
}
