internal import Cluster
internal import Primitives
internal import Routing

/// Shares each upstream's `ConfirmationWatch` in the cluster, and steers mail away from silent upstreams.
extension Node {
    /// The key of both the gossip record with this node's confirmation counts and the cluster record with the shared state.
    private func confirmationKey(_ lane: Int) -> String { "confirmations/" + outbound.lanes[lane].upstream.name }

    mutating func watchConfirmations(_ now: Now, _ effects: inout [NodeEffect]) {
        var (silent, suspected): (Router.Mask, Router.Mask) = (0, 0)
        for lane in outbound.lanes.indices {
            guard outbound.lanes[lane].upstream.feedback != nil else {
                if outbound.lanes[lane].confirmations.state.usual != nil { store(.init(), of: lane, now, &effects) }
                outbound.lanes[lane].confirmations = ConfirmationWatch()
                continue
            }
            let key = confirmationKey(lane)
            var watch = outbound.lanes[lane].confirmations
            watch.adopt(shared.records.value(key, at: now.wall), at: now.instant)
            for peer in peers.alive.sorted() { watch.absorb(says(key, of: peer) ?? [], from: peer.node, at: now) }
            cluster.describe(key, watch.published)
            let proposed = watch.review(at: now)
            outbound.lanes[lane].confirmations = watch
            if let proposed { store(proposed, of: lane, now, &effects) }
            if watch.state.isSilent { silent |= Router.Mask(upstream: lane) }
            if watch.isSuspected(at: now.instant) { suspected |= Router.Mask(upstream: lane) }
        }
        // Include suspected upstreams: if Baton's feedback listener fails, all upstreams fall silent, at slightly different times.
        outbound.silent = silent == 0 ? 0 : silent | suspected
    }

    /// Ends a silence (`baton upstreams reset`). Keeps the usual confirmation delay, to detect an account that is still frozen.
    mutating func resetConfirmations(of lane: Int, _ now: Now, _ effects: inout [NodeEffect]) {
        var state = outbound.lanes[lane].confirmations.state
        guard state.silence != nil else { return }
        state.silence = .init(start: now.wall, end: now.wall)
        outbound.silent &= ~Router.Mask(upstream: lane)
        store(state, of: lane, now, &effects)
    }

    private mutating func store(
        _ state: ConfirmationWatch.State, of lane: Int, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        if state.isSilent != outbound.lanes[lane].confirmations.state.isSilent {
            effects.append(.note(.upstreamSilent(outbound.lanes[lane].upstream.name, isSilent: state.isSilent)))
        }
        outbound.lanes[lane].confirmations.change(to: state, at: now.instant)
        record(ticket(), [RecordWrite(key: confirmationKey(lane), value: state.encoded)], by: "", now, &effects)
    }

    /// The silent upstreams that are not due a probe.
    mutating func silentUpstreams(_ now: Now) -> Router.Mask {
        outbound.lanes.indices.filter { !outbound.lanes[$0].confirmations.isProbeDue(at: now.instant) }
            .reduce(0) { $0 | Router.Mask(upstream: $1) } & outbound.silent
    }

    /// The upstreams that accepted a recipient of the message during their silence, and have not reported on it since.
    func overdueUpstreams(of message: borrowing Message) -> Set<String> {
        var names: Set<String> = []
        for recipient in message.recipients where recipient.isUnconfirmed {
            guard let lane = outbound.lanes.index(of: recipient.upstream), let time = recipient.keptSince,
                outbound.lanes[lane].confirmations.state.silence?.contains(time) == true
            else { continue }
            names.insert(recipient.upstream)
        }
        return names
    }

    /// The problem is reported while the upstream is silent, and afterwards while unconfirmed mail from that period is kept.
    func silenceProblem(_ lane: Int, _ queue: QueueStatus, at now: Now) -> Problem? {
        let (name, state) = (outbound.lanes[lane].upstream.name, outbound.lanes[lane].confirmations.state)
        let overdue = queue.overdue?[name] ?? 0
        guard let silence = state.silence, overdue > 0 || state.isSilent && !router.health[lane].isOff else {
            return nil
        }
        let hasOther = outbound.lanes.indices.contains {
            router.health[$0].isUsable && !outbound.silent.has(upstream: $0)
        }
        let routing =
            !state.isSilent
            ? "uses it again"
            : hasOther ? "prefers each route's other upstreams" : "moves no mail, because no other upstream does better"
        let age = silence.end.map { " --older-than \(max(1, Int((now.wall - $0).inSeconds)))s" } ?? ""
        return Problem(
            .upstreamSilent, severity: state.isSilent ? .degraded : .warning, subject: name,
            summary: silence.end.map { "\(name) reports again, but was silent for up to \(($0 - silence.start).short)" }
                ?? "\(name) accepts mail, but has reported on none for up to \((now.wall - silence.start).short); "
                + "it usually takes \((state.usual ?? .zero).short)",
            messages: overdue, effect: "kept messages are unconfirmed, and may not have arrived",
            baton: "\(routing); never resends this mail by itself",
            you: "check the account and its webhook at the provider · if the mail was lost: baton queue resend "
                + "--unconfirmed --upstream \(name)\(age) · if it arrived: baton upstreams reset \(name)")
    }
}
