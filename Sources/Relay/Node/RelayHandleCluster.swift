package import Cluster
internal import EventLoop
package import Node
package import Primitives
package import Store

/// What concerns the whole cluster: other nodes, its records, draining.
extension RelayHandle {
    /// How long a wish for the whole cluster waits for a majority.
    static let timeout = Duration.seconds(20)

    // MARK: Other nodes

    /// Brings a question to another node; nil when its whole answer did not come in time.
    package func ask(_ peer: ReplicaID, what: [UInt8], timeout: Duration) async -> [UInt8]? {
        await onLoopAsync { await $0.questions.ask(peer, what, timeout: timeout) }
    }

    package func holders(ofKeyWithHash hash: UInt64) async -> KeyHolders? {
        await onLoop { [host] in host.borrow { $0.holders(ofKeyWithHash: hash) } }
    }

    /// Who answers the questions of other nodes from now on. The same question twice is answered once.
    package func answerPeers(with answerer: @escaping @Sendable ([UInt8], ReplicaID) async -> [UInt8]) async {
        await onLoop { [host] in host.questions.answer(with: answerer) }
    }

    /// The connections with the others, and whom this node would not speak to, lately. Empty in a cluster of one.
    package func peers() async -> (connections: [PeerStatus], refusals: [PeerRefusal]) {
        await onLoop { [host] in (host.peers?.status ?? [], host.peers?.refusals ?? []) }
    }

    /// What others dial; nil in a cluster of one.
    package func advertised() async -> String? { await onLoop { [host] in host.peers?.advertised } }

    // MARK: Compaction

    /// Drops finished messages from the journals that this node owns, without the usual delay. Call it on every node.
    package func compactJournals() async { await onLoop { [host] in host.feed(.compactJournals) } }

    /// For a peer that has called `compactJournals`. Unlike that, it does not make this node wait for other owners.
    package func compactOwnedJournals() async { await onLoop { [host] in host.feed(.compactOwnedJournals) } }

    /// Whether this node's journals may still hold a message that was finished at the last `compactJournals`.
    package func isCompactionPending() async -> Bool {
        await onLoop { [host] in host.borrow { $0.isCompactionPending } }
    }

    // MARK: Wishes for all

    /// Writes one of the cluster's records, or removes it (nil).
    package func record(key: String, value: [UInt8]?, expiry: WallTime? = nil) async -> RecordOutcome {
        await onLoopAsync { host in
            await host.record(within: RelayHandle.timeout) { .record($0, key: key, value: value, expiry: expiry) }
        }
    }

    /// Writes several of them, all or none.
    package func write(_ records: [RecordWrite], by: String) async -> RecordOutcome {
        await onLoopAsync { host in
            await host.record(within: RelayHandle.timeout) { .records($0, records, by: by) }
        }
    }

    /// Nil while the suppression list is in the cluster's records.
    package func suppressionStore() async -> SuppressionStore? { await onLoop { [host] in host.store?.suppressions } }

    /// Nil before cluster version 2.
    package func store() async -> Store? { await onLoop { [host] in host.store?.store } }

    package func isStoreCurrent() async -> Bool { await onLoop { [host] in host.store?.isCurrent ?? false } }

    /// Returns once the request is committed or refused.
    package func produce(_ request: ProducerRequest) async -> RecordOutcome {
        await onLoopAsync { host in await host.record(within: RelayHandle.timeout) { .producer($0, request) } }
    }

    /// This node is gone for good.
    package func forget(_ node: String) async -> RecordOutcome {
        await onLoopAsync { host in
            await host.record(within: RelayHandle.timeout) { .forget($0, node) }
        }
    }

    /// These disks are gone for good: journals go on without them.
    package func giveUp(_ disks: [ReplicaID]) async -> RecordOutcome {
        await onLoopAsync { host in
            await host.record(within: RelayHandle.timeout) { .giveUp($0, disks) }
        }
    }

    /// From now on all nodes write this version.
    package func finalize(_ version: UInt32, reason: [UInt8]) async -> RecordOutcome {
        await onLoopAsync { host in
            await host.record(within: RelayHandle.timeout) { .finalize($0, version: version, reason: reason) }
        }
    }

    // MARK: This node

    /// Takes no mail and hands its journals over. It returns at once: `status` tells how far it is.
    package func drain() async { await onLoop { [host] in host.feed(.drain) } }
}
