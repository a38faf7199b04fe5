internal import Configuration
internal import Node
package import NodeServices
internal import Primitives
internal import Relay
internal import Routing
internal import SMTP

/// What an operator can ask of the canaries, on any node.
package struct CanaryCommands: Sendable {
    let relay: RelayHandle
    let store: CanaryStore

    /// The upstream's recent canaries, newest first.
    package func list(of name: String) async throws(ServiceError) -> CanariesAnswer {
        _ = try upstream(named: name)
        let settings = relay.currentConfiguration.canary
        let results = await store.ledger().results.filter { $0.sent.upstream == name }
        return CanariesAnswer(
            canaries: results.map { $0.status(seeds: settings.seeds) }, timeoutSeconds: settings.timeout.inSeconds)
    }

    /// Starts one canary to each seed, also through a disabled upstream, and returns them before they have a result.
    package func test(_ name: String, _ request: CanaryTestRequest) async throws(ServiceError) -> CanariesAnswer {
        let (upstream, settings) = (try upstream(named: name), relay.currentConfiguration.canary)
        let seeds = try seeds(to: Self.address(request.to, "to"))
        guard let from = try Self.address(request.from, "from") ?? settings.from, !seeds.isEmpty else {
            throw ServiceError("no canaries are configured: give --from and --to, or set canary.from and canary.seeds")
        }
        let isConfigured = from == settings.from && seeds.allSatisfy(settings.seeds.contains)
        let sender = CanarySender(
            relay: relay, store: store, from: from, timeout: settings.timeout,
            occasion: isConfigured ? .test : .customTest)
        guard let ids = await store.withClaim({ await sender.send([(upstream, seeds)], $0) }) else {
            throw ServiceError(
                "nothing was sent, because no majority of the nodes could record it; see: baton status", .unavailable)
        }
        var answer = try await list(of: name)
        answer.canaries = ids.compactMap { id in answer.canaries.first { $0.id == id } }
        return answer
    }

    /// Discards the failed canaries of these upstreams, which so get their mail back.
    ///
    /// - Parameter provider: A provider's name or a domain; nil for all.
    package func reset(_ upstreams: [String], at provider: String?) async throws(ServiceError) {
        let name = provider.map { Providers.builtIn.name(for: $0.lowercased()) ?? $0.lowercased() }
        let failed = await store.ledger().results.filter {
            upstreams.contains($0.sent.upstream) && (name == nil || $0.sent.provider == name) && !$0.hasPassed
                && ($0.sent.isScheduled || $0.outcome != .pending)
        }
        guard await store.remove(failed.map(\.sent)) else {
            throw ServiceError(
                "no majority of the nodes has confirmed the reset of the canaries; see: baton status", .unavailable)
        }
    }

    private func upstream(named name: String) throws(ServiceError) -> Upstream {
        guard let found = relay.currentConfiguration.upstreams.first(where: { $0.name == name }) else {
            throw ServiceError("no upstream is named \(name)", .notFound)
        }
        return found
    }

    private func seeds(to address: Address?) throws(ServiceError) -> [Configuration.Seed] {
        let configuration = relay.currentConfiguration
        guard let address else { return configuration.canary.seeds }
        guard configuration.recipients.permits(address) else {
            throw ServiceError("to: \(address) may get no mail; choose an address in recipients.allow")
        }
        let seed = Configuration.Seed(address)
        return [configuration.canary.seeds.first { $0.digest == seed.digest } ?? seed]
    }

    private static func address(_ text: String?, _ field: String) throws(ServiceError) -> Address? {
        guard let text else { return nil }
        guard let address = Address(ascii: text) else {
            throw ServiceError(
                "\(field): expected a mail address in ASCII, such as ann@example.com, got \(text.truncated(toBytes: 300))"
            )
        }
        return address
    }
}
