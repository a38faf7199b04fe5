internal import Node
internal import Primitives

/// Decides whether nodes may leave, by the cluster as it would be afterwards (`ops/docs/operate/hosts.md`).
package struct NodeRemovalGuard {
    private let status: StatusAnswer

    package init(_ status: StatusAnswer) { self.status = status }

    /// The cluster without this node, the drained ones, which may be stopped at any time, and the silent ones.
    package func forecast(draining name: String) -> NodeLossForecast {
        let drained = status.drainedNodes.filter { node($0)?.alive == true }
        return NodeLossForecast(status, without: Set(drained + status.silentLiveNodes + [name]))
    }

    package func isLeaving(_ name: String) -> Bool { status.leavingNodes?.contains(name) == true }

    /// Why `baton node remove` must not begin or continue; nil if it may.
    package func objection(toRemoving names: [String]) -> String? {
        let (copies, list) = (status.copies, names.joinedAsList())
        guard copies.wanted > 1 else {
            return "a single copy cannot move; first set cluster.replicas to 3 on every node"
        }
        if let noMajorityObjection { return noMajorityObjection }
        let leaving = Set(names + (status.leavingNodes ?? []))
        let staying = status.nodes.filter { !leaving.contains($0.name) }
        let serving = staying.filter { $0.state == "serving" && !status.drainedNodes.contains($0.name) }.map(\.name)
        let needed = max(copies.wanted, copies.needed(of: staying.count))
        guard serving.count >= needed else {
            let idle = staying.map(\.name).filter { !serving.contains($0) }
            let dead = names.first { node($0)?.alive == false }.map { ", or run: baton node forget \($0)" } ?? ""
            let kept = leaving.subtracting(names).min().map { ", or keep \($0): baton resume \($0)" } ?? ""
            return
                "without \(list), \(serving.count) of the \(needed) nodes that are needed would be in service; first "
                + (staying.count < needed ? "add a host" : "start or resume \(idle.joinedAsList())") + kept + dead
        }
        if names.contains(status.from) { return "\(status.from) cannot remove itself; run this on \(serving[0])" }
        guard let next = names.first else { return nil }
        if node(next)?.alive == false, let stranding = strandedMailObjection(without: next) { return stranding }
        // Only a journal's owner moves its copies, and a drained node owns nothing.
        for journal in journals(on: next) where journal.holdsMail {
            let others = journal.copies.filter { $0.node != next && !$0.lost }.map(\.node)
            guard others.allSatisfy({ node($0)?.alive != true || status.drainedNodes.contains($0) }) else { continue }
            return "no node in service has another copy of journal \(journal.id); first "
                + (others.isEmpty
                    ? "run: baton wait --for can-lose-one" : "start or resume \(others.joinedAsList("or"))")
        }
        return nil
    }

    package func losesZoneTolerance(without names: [String]) -> Bool {
        var after = status
        after.nodes.removeAll { names.contains($0.name) }
        after.copies.nodes = after.nodes.count
        return status.zones?.isByDesign == false && ZonesAnswer(after)?.isByDesign != false
    }

    /// What the removal of this node waits for; nil once it can be forgotten.
    package func remainingWork(on name: String) -> String? {
        guard let leaving = node(name) else { return nil }
        if leaving.alive, leaving.state != "drained" { return "\(name) is handing over its clients and journals" }
        let left = journals(on: name).count { $0.holdsMail || $0.owner != nil }
        if left > 0 { return "\(left == 1 ? "1 journal has" : "\(left) journals have") a copy on \(name)" }
        if let silent = status.silentLiveNodes.first(where: { $0 != name }) { return "\(silent) does not respond" }
        if leaving.alive, leaving.history?.completeUpTo != nil { return "the history of \(name) is catching up" }
        let others = status.nodes.filter { $0.alive && $0.name != name }
        let behind = others.filter { $0.storeCurrent == false || $0.history?.state ?? .complete != .complete }
        return behind.isEmpty
            ? nil : "the history and the store are being copied to \(behind.map(\.name).joinedAsList())"
    }

    /// Why `baton node forget` must not run; nil if it may.
    package func objection(toForgetting name: String, acceptsLoss: Bool) -> String? {
        if node(name)?.alive == true {
            guard isLeaving(name) else {
                return "\(name) is still running; to move its mail and remove it: baton node remove \(name)"
            }
            return objection(toRemoving: [name]) ?? remainingWork(on: name)
        }
        guard !acceptsLoss, let reason = noMajorityObjection ?? strandedMailObjection(without: name) else { return nil }
        return "nothing was done: \(reason). If the disk is permanently lost: baton node forget \(name) --accept-loss, "
            + "and then baton journal salvage"
    }

    /// Whether a node that is down only makes the majority harder to reach.
    func isSuperfluous(_ name: String) -> Bool {
        status.copies.liveNodes >= status.copies.wanted && status.silentLiveNodes.isEmpty
            && journals(on: name).isEmpty
            && objection(toForgetting: name, acceptsLoss: false) == nil
    }

    private var noMajorityObjection: String? {
        guard !status.hasRespondingMajority else { return nil }
        return "only \(status.respondingNodeCount) of \(status.nodes.count) nodes respond; "
            + "start the others, or ask a node on their side"
    }

    /// Why mail needs this node, which is down.
    private func strandedMailObjection(without name: String) -> String? {
        let down = status.nodes.filter { !$0.alive }.map(\.name)
        let advice = "start \(down.joinedAsList("or")) again, and use baton node remove"
        let absent = AbsentNodes(
            partners: Dictionary(uniqueKeysWithValues: down.map { ($0, node($0)?.partners) }),
            present: Set(status.nodes.filter(\.alive).map(\.name)), copies: status.copies.wanted)
        if absent.mayHideMail(on: name) {
            let holders = Set(down + (node(name)?.partners ?? [])).filter { node($0)?.alive != true }
            return "all copies of some mail may be on \(holders.sorted().joinedAsList()); \(advice)"
        }
        // A surviving copy may lack the journal's last messages, so even one that looks empty counts.
        // So does a damaged one, until an owner has repaired it.
        let stuck = journals(on: name).filter { journal in
            journal.copies.count { $0.alive && !$0.lost } <= journal.copies.count / 2
                || journal.owner == nil && !journal.whole
        }
        guard !stuck.isEmpty else { return nil }
        let messages = stuck.reduce(0) { $0 + $1.unfinished }
        return "journals with \(messages) or more messages have no majority of whole copies without \(name); \(advice)"
    }

    private func node(_ name: String) -> StatusAnswer.NodeAnswer? { status.nodes.first { $0.name == name } }

    private func journals(on name: String) -> [StatusAnswer.JournalAnswer] {
        status.journals.filter { $0.copies.contains { $0.node == name && !$0.lost } }
    }
}
