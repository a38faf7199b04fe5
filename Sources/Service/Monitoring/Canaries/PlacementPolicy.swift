internal import Configuration
internal import Node
internal import Primitives

/// Decides from the canaries' results which mail should move (`ops/docs/reference/canaries.md`, 'Routing').
struct PlacementPolicy {
    static let roundsBeforeMoving = 3
    /// A filter adapts to each mailbox, so one seed's spam folder does not justify moving everything.
    private static let shareKeptInSpam = 0.25

    let ledger: CanaryLedger
    let settings: Configuration.Canary
    let upstreams: [String]

    var verdicts: [PlacementVerdict] {
        guard settings.policy == .move else { return [] }
        return upstreams.flatMap { upstream in settings.seeds.compactMap { verdict(on: upstream, at: $0) } }
    }

    private func verdict(on upstream: String, at seed: Configuration.Seed) -> PlacementVerdict? {
        let failures = placements(of: upstream, at: seed).prefix { !$0.hasPassed }.filter(\.sent.isScheduled)
        guard failures.count >= Self.roundsBeforeMoving,
            !settings.seeds.contains(where: {
                $0.providerOrDomain == seed.providerOrDomain && reachesInbox(upstream, $0)
            })
        else { return nil }
        let others = upstreams.filter { $0 != upstream }
        let othersByRound = Dictionary(grouping: others.flatMap { placements(of: $0, at: seed) }, by: \.sent.occasion)
        // A round in which another upstream is still on its way, or none has a result, says nothing yet.
        let compared = failures.filter { failure in
            guard let round = othersByRound[failure.sent.occasion] else { return false }
            return round.contains(where: \.hasPassed)
                || !ledger.results.contains { $0.sent.occasion == failure.sent.occasion && $0.outcome == .pending }
        }.prefix(Self.roundsBeforeMoving)
        let alternatives = others.filter { other in
            reachesInbox(other, seed)
                && compared.allSatisfy {
                    othersByRound[$0.sent.occasion, default: []].contains { $0.sent.upstream == other && $0.hasPassed }
                }
        }
        guard compared.count == Self.roundsBeforeMoving, !alternatives.isEmpty else { return nil }
        return PlacementVerdict(
            upstream: upstream, seed: seed.address, provider: seed.provider,
            isLimitedToSenderDomain: compared.contains(where: \.failsDMARC),
            share: compared.allSatisfy { $0.outcome == .missing || $0.failsDMARC } ? 0 : Self.shareKeptInSpam,
            alternatives: alternatives)
    }

    private func reachesInbox(_ upstream: String, _ seed: Configuration.Seed) -> Bool {
        placements(of: upstream, at: seed).first?.hasPassed == true
    }

    /// Newest first. Results expire, so that no mail stays moved when canaries have stopped.
    private func placements(of upstream: String, at seed: Configuration.Seed) -> [CanaryResult] {
        guard seed.imap != nil else { return [] }
        let lifetime = max(settings.interval, settings.timeout, .minutes(1)) * CanaryLedger.slotCount
        return ledger.history(of: upstream, at: seed).filter {
            $0.showsPlacement && ledger.now - $0.sent.time < lifetime
        }
    }
}
