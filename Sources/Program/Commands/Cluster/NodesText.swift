internal import AdminTypes
internal import ClusterStatus
internal import NodeServices
internal import Primitives

enum NodesText {
    /// The node table of `baton status`. With a single node it omits the columns about peers and journals.
    static func statusTable(_ nodes: [StatusAnswer.NodeAnswer]) -> [String] {
        let full = statusTable(nodes, seenBy: joinedNames)
        guard let limit = Output.widthLimit.map({ max($0, 100) }), full.width > limit else { return full.lines }
        // `baton nodes` and `baton journals` have what a terminal has no room for.
        var table = statusTable(nodes) { $0.isEmpty ? "-" : "\($0.count) of \(nodes.count - 1)" }
        for column in ["OWNS", "SYNC p99", "VERSION", "UP"] where table.width > limit { table.removeColumns([column]) }
        return table.lines
    }

    private static func statusTable(_ nodes: [StatusAnswer.NodeAnswer], seenBy: ([String]) -> String) -> TextTable {
        var table = TextTable([
            ("NODE", .left), ("STATE", .left), ("VERSION", .left), ("UP", .left), ("IN/s", .right), ("OUT/s", .right),
            ("OWNS", .left), ("COPY LAG", .left), ("SYNC p99", .left), ("DISK FREE", .left), ("CLIENTS", .right),
            ("SEEN BY", .left),
        ])
        for node in nodes {
            let lag = node.copyLagBytes.map { ByteCount(bytes: $0).description } ?? "-"
            let clients = node.clientConnections.map { groupedDigits($0) } ?? "-"
            table.add([
                node.name, state(node), node.version ?? "-", formatSeconds(node.upSeconds),
                node.acceptedPerSecond.map(formatRate) ?? "-", node.sentPerSecond.map(formatRate) ?? "-",
                countWithNoun(node.journals, "journal"), lag, formatSeconds(node.syncP99Seconds),
                percentage(freeDiskFraction(node)), clients,
                seenBy(node.seenBy),
            ])
        }
        table.removeColumns(nodes.count == 1 ? ["OWNS", "COPY LAG", "SYNC p99", "SEEN BY"] : ["CLIENTS"])
        return table
    }

    /// `baton nodes`: which nodes are alive, which others see them, and their addresses and versions.
    static func table(_ answer: NodesAnswer) -> String {
        var table = TextTable([
            ("NODE", .left), ("STATE", .left), ("SEEN BY", .left), ("VERSION", .left), ("PROTOCOLS", .left),
            ("CLOCK", .right), ("CLIENTS", .right), ("ZONE", .left), ("ADDRESS", .left), ("DISK", .left),
        ])
        for node in answer.nodes {
            let clock = node.name == answer.from ? "0 ms" : node.clockOffsetSeconds.map(formatClockOffset) ?? "-"
            table.add([
                node.name, state(node), answer.nodes.count == 1 ? "-" : joinedNames(node.seenBy), node.version ?? "-",
                node.protocols.isEmpty ? "-" : node.protocols, clock,
                node.clientConnections.map { groupedDigits($0) } ?? "-", node.zone.isEmpty ? "-" : node.zone,
                node.address.isEmpty ? "-" : node.address, String(node.disk.suffix(4)),
            ])
        }
        return table.text
    }

    static func state(_ node: StatusAnswer.NodeAnswer) -> String {
        guard node.state == "down" else { return node.state }
        return "DOWN" + (node.silentSeconds.map { " \(briefDuration($0))" } ?? "")
    }

    static func freeDiskFraction(_ node: StatusAnswer.NodeAnswer) -> Double? {
        guard let free = node.diskFreeBytes, let total = node.diskTotalBytes, total > 0 else { return nil }
        return Double(free) / Double(total)
    }

    private static func joinedNames(_ names: [String]) -> String { names.isEmpty ? "-" : names.joined(separator: " ") }

    private static func formatClockOffset(_ seconds: Double) -> String {
        (seconds < 0 ? "-" : "+") + formatSeconds(abs(seconds))
    }
}

enum TakeoverText {
    /// Summarizes the takeovers of all journals that one node owned.
    static func lines(_ from: String, _ takeovers: [StatusAnswer.TakeoverAnswer], _ status: StatusAnswer) -> [String] {
        let shown = takeovers.prefix(3).map { "\($0.journal.suffix(4))/\($0.epoch)" }
        let more = takeovers.count > 3 ? " and \(groupedDigits(takeovers.count - 3)) more" : ""
        let newOwners = Set(takeovers.map(\.to)).sorted()
        let messages = takeovers.reduce(0) { $0 + $1.messages }
        let first = takeovers.compactMap(\.firstDeliverySeconds).min()
        var text = "\(shown.joined(separator: ", "))\(more), \(from) to \(formatList(newOwners)): "
        text += "\(countWithNoun(takeovers.count, "journal")), \(countWithNoun(messages, "message"))"
        if messages > 0, status.isAllMailAccountedFor { text += ", none lost" }
        if let first { text += ", first delivery after \(formatSeconds(first))" }
        let uncertain = takeovers.reduce(0) { $0 + $1.uncertain }
        var lines = wordWrapped(text, TextTable.textWrapWidth - 10)
        if uncertain > 0 {
            let were = uncertain == 1 ? "1 was" : "\(groupedDigits(uncertain)) were"
            lines.append("\(were) in flight and may arrive twice: baton find --uncertain")
        }
        return lines.enumerated().map { ($0 == 0 ? "TAKEOVER  " : "          ") + $1 }
    }
}

enum JournalsText {
    static func leases(_ answer: LeasesAnswer) -> String {
        guard !answer.leases.isEmpty else { return "no journal is open\n" }
        var table = TextTable([
            ("JOURNAL", .left), ("EPOCH", .right), ("OWNER", .left), ("STATE", .left), ("LEASE", .left),
            ("MESSAGES", .right), ("MEMBERS", .left),
        ])
        for lease in answer.leases {
            table.add([
                String(lease.journal.suffix(4)), groupedDigits(lease.epoch), lease.owner ?? "nobody", lease.state,
                lease.leaseSeconds.map { formatSeconds($0) } ?? "-", groupedDigits(lease.unfinished),
                lease.members.joined(separator: " "),
            ])
        }
        return table.text
    }

    static func table(_ journals: [StatusAnswer.JournalAnswer], wanted: Int) -> String {
        guard !journals.isEmpty else { return "none\n" }
        var table = TextTable([
            ("JOURNAL", .left), ("EPOCH", .right), ("OWNER", .left), ("STATE", .left), ("SIZE", .right),
            ("MESSAGES", .right), ("COPIES", .left), ("WHERE", .left),
        ])
        for journal in journals {
            let live = journal.copies.count { $0.alive && !$0.lost }
            table.add([
                String(journal.id.suffix(4)), groupedDigits(journal.epoch), journal.owner ?? "nobody", journal.state,
                ByteCount(bytes: journal.bytes).description, groupedDigits(journal.unfinished),
                "\(live) of \(max(wanted, journal.copies.count))",
                journal.copies.map(replicaDescription).joined(separator: " · "),
            ])
        }
        return table.text
    }

    private static func replicaDescription(_ copy: StatusAnswer.JournalAnswer.Copy) -> String {
        if copy.lost { return "\(copy.node) lost its disk" }
        // A node that has been down since before a takeover has not told the new owner how much it has.
        if !copy.alive, copy.acknowledged == 0 { return "\(copy.node) down" }
        let lag = copy.lagBytes.map { $0 > 0 ? " \(ByteCount(bytes: $0)) behind" : "" } ?? ""
        return copy.node + (copy.alive ? "" : " down") + lag
    }
}
