internal import Journal
internal import Primitives

/// Assigns each idempotency key to its *home nodes*, by rendezvous hashing. Nodes whose member lists differ by one node still
/// agree on at least one home.
struct IdempotencyKeyDirectory: Sendable {
    static let homesPerKey = 2
    private static let partitions = 256

    let members: [ReplicaID]
    private let homes: [[ReplicaID]]

    init(members: [ReplicaID] = []) {
        self.members = members
        let hashes = members.map { member in
            SHA256.hash(Array(member.node.utf8)).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        }
        homes = (0..<(members.isEmpty ? 1 : IdempotencyKeyDirectory.partitions)).map { partition in
            let weights = hashes.map { hash in
                var random = SeededRandom(seed: hash &+ UInt64(partition))
                return random.next()
            }
            return members.indices.sorted { weights[$0] > weights[$1] }.prefix(IdempotencyKeyDirectory.homesPerKey)
                .map { members[$0] }
        }
    }

    func homes(of key: MessageFingerprint) -> [ReplicaID] { homes(ofHash: key.low) }

    func homes(ofHash hash: UInt64) -> [ReplicaID] { homes[Int(hash % UInt64(homes.count))] }
}
