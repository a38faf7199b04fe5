internal import Node
internal import Primitives

/// The cluster as it would be without some nodes, and without those that have failed already.
package struct NodeLossForecast {
    private let status: StatusAnswer
    private let absentNodeNames: Set<String>
    /// The nodes that would still store copies.
    package let remainingNodes: [StatusAnswer.NodeAnswer]

    package init(_ status: StatusAnswer, without absent: Set<String>) {
        (self.status, self.absentNodeNames) = (status, absent)
        remainingNodes = status.nodes.filter { $0.alive && $0.state != "stalled" && !absent.contains($0.name) }
    }

    /// Why no mail would be accepted.
    package var acceptanceStopReasons: [String] {
        var reasons: [String] = []
        if !remainingNodes.contains(where: { $0.state == "serving" }) {
            reasons.append("no other node is serving, so no node would accept mail")
        }
        let copies = status.copies
        if remainingNodes.count < copies.needed, copies.needed > 1 {
            reasons.append(
                "\(remainingNodes.count) of \(copies.nodes) nodes would be left, but \(copies.needed) are needed")
        }
        return reasons
    }

    /// The journals that have or take mail, and that would lack a majority of working copies.
    package func journalsWithoutMajority(countingLag: Bool = true) -> [StatusAnswer.JournalAnswer] {
        let live = Set(remainingNodes.map(\.name))
        return status.journals.filter { journal in
            let isUsed = journal.holdsMail || journal.state == "open" && status.copies.wanted > 1
            let left = journal.copies.count {
                !$0.lost && live.contains($0.node) && !(countingLag && $0.behind == true)
            }
            return isUsed && journal.copies.contains { absentNodeNames.contains($0.node) }
                && left <= journal.copies.count / 2
        }
    }

    /// Why mail would stop or wait; empty if it would not.
    package var disruptionReasons: [String] {
        let (short, names) = (journalsWithoutMajority(), absentNodeNames.sorted().joinedAsList())
        var reasons = acceptanceStopReasons
        for journal in short where journal.broadcast == true {
            reasons.append(
                "the broadcast \(journal.id) has no majority of copies without \(names); "
                    + "wait for them with: baton wait --for can-lose-one")
        }
        let messages = short.reduce(0) { $0 + $1.unfinished }
        if messages > 0 || reasons.isEmpty && !short.isEmpty {
            let mail = messages == 0 ? "new mail" : messages == 1 ? "1 message" : "\(messages) messages"
            let journals = short.count == 1 ? "1 journal has" : "\(short.count) journals have"
            reasons.append("\(mail) would wait: \(journals) no majority of copies without \(names)")
        }
        let healing = short.filter(\.hasLostCopy).reduce(0) { $0 + $1.unfinished }
        if healing > 0 {
            reasons.append(
                "\(healing) messages would be lost with the disk of \(names), because copies lost on other "
                    + "nodes are still being rebuilt; wait for them with: baton wait --for can-lose-one")
        }
        return reasons
    }
}
