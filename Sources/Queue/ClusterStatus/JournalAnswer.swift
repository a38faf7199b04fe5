internal import Node
internal import Primitives

extension StatusAnswer {
    package struct JournalAnswer: Codable, Hashable, Sendable {
        package struct Copy: Codable, Hashable, Sendable {
            package var node: String
            package var disk: String
            /// The journal offset up to which this replica has acknowledged durable writes to the owner.
            package var acknowledged: UInt64?
            package var lagBytes: UInt64?
            package var alive: Bool
            /// Whether the copy is lost because its node's disk was replaced.
            package var lost: Bool
            /// Whether it has lacked committed data for seconds. Absent without an owner.
            package var behind: Bool?
        }

        package var id: String
        package var epoch: UInt64
        /// With an owner, `open` or `sealed`. Without a known owner, `claiming`, `taking over`, `replica` or `blind` (unreadable).
        package var state: String
        package var owner: String?
        /// The time left on the owner's lease; nil if it never ends (a journal with one copy).
        package var leaseSeconds: Double?
        package var bytes: UInt64
        package var committed: UInt64
        package var unfinished: Int
        package var whole: Bool
        package var copies: [Copy]
        /// A new copy that is still being transferred, and becomes a replica once it is complete.
        package var joining: Copy?
        /// True if it holds the position of an unfinished broadcast.
        package var broadcast: Bool?
        /// True for a second after its owner has released it to another node.
        package var handingOver: Bool?
    }
}

extension StatusAnswer.JournalAnswer {
    init(_ journal: NodeStatus.JournalStatus, at me: ReplicaID, _ membership: Membership) {
        var disks = [me.node: me.disk.description]
        var live: Set<String> = [me.node]
        for member in membership.others {
            disks[member.name] = member.status.replica.disk.description
            if member.status.isAlive { live.insert(member.name) }
        }
        id = journal.id.description
        epoch = journal.epoch
        switch journal.role {
        case .owner:
            state = journal.isSealed ? "sealed" : "open"
            owner = me.node
        case .takingOver:
            state = journal.role.rawValue
            owner = me.node
        case .claiming, .replica, .blind:
            state = journal.role.rawValue
            // Report the node that this replica has promised to follow as the owner, as long as that node is alive.
            owner = journal.owner.flatMap { live.contains($0.node) && $0.node != me.node ? $0.node : nil }
        }
        leaseSeconds = journal.leaseLeft.map { max(0, $0.inSeconds) }
        bytes = journal.bytes.bytes
        committed = journal.committed
        unfinished = journal.unfinished
        whole = journal.isCopyIntact
        handingOver = journal.isHandingOver ? true : nil
        func answer(_ copy: NodeStatus.JournalStatus.Copy) -> Copy {
            let disk = copy.replica.disk.description
            return Copy(
                node: copy.replica.node, disk: disk, acknowledged: copy.acknowledgedOffset,
                lagBytes: copy.acknowledgedOffset.map { journal.bytes.bytes - min(journal.bytes.bytes, $0) },
                alive: copy.isAlive || (copy.replica.node == me.node && disk == me.disk.description),
                lost: membership.forgotten.contains(copy.replica.node)
                    || disks[copy.replica.node].map { $0 != disk && !$0.isEmpty } ?? false, behind: copy.isBehind)
        }
        copies = journal.copies.map(answer)
        joining = journal.replacementCopy.map(answer)
        broadcast = journal.hasProducer ? true : nil
    }
}
