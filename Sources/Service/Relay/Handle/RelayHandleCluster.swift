package import Cluster
package import Coordination
internal import EventLoop
package import HTTP
package import Node
package import Primitives
package import SQLiteDatabase
internal import Synchronization

extension RelayHandle {
    // MARK: Other nodes

    /// Sends a request to a peer; nil if the complete response does not arrive in time.
    package func ask(_ peer: ReplicaID, what: [UInt8], timeout: Duration) async -> [UInt8]? {
        await onLoopAsync { await $0.peerRequests.ask(peer, what, timeout: timeout) }
    }

    package func homes(ofKeyWithHash hash: UInt64) async -> [ReplicaID]? {
        await onLoop { [host] in host.withNode { $0.homes(ofKeyWithHash: hash) } }
    }

    package func publishGossip(_ key: String, _ value: [UInt8]) async {
        await onLoop { [host] in host.feed(.publishGossip(key, value)) }
    }

    /// Sets the handler for peers' requests. Duplicates of a request reach it only once.
    package func handlePeerRequests(with answerer: @escaping @Sendable ([UInt8], ReplicaID) async -> [UInt8]) async {
        await onLoop { [host] in host.peerRequests.handleRequests(with: answerer) }
    }

    /// The peer connections, and the recently refused peers. Both are empty on a single node.
    package func peers() async -> (connections: [PeerStatus], refusals: [PeerRefusal]) {
        await onLoop { [host] in (host.peers?.status ?? [], host.peers?.refusals ?? []) }
    }

    /// The address that peers connect to; nil on a single node.
    package func advertisedAddress() async -> String? { await onLoop { [host] in host.peers?.advertisedAddress } }

    // MARK: Compaction

    /// Drops finished messages from the journals that this node owns, without the usual delay. Call it on every node.
    package func compactJournals() async { await onLoop { [host] in host.feed(.compactJournals) } }

    /// Compacts only the journals that this node owns now, on behalf of a peer that called `compactJournals`.
    package func compactOwnedJournals() async { await onLoop { [host] in host.feed(.compactOwnedJournals) } }

    /// How many of this node's journals may still hold a message that was finished at the last `compactJournals`.
    package func pendingCompactionCount() async -> Int {
        await onLoop { [host] in host.withNode { $0.pendingCompactionCount } }
    }

    // MARK: Cluster-wide writes

    /// Writes a cluster record, or removes it if `value` is nil.
    package func writeRecord(key: String, value: [UInt8]?, expiry: WallTime? = nil) async -> RecordOutcome {
        await commitChange { .record($0, key: key, value: value, expiry: expiry) }
    }

    /// Writes several cluster records atomically.
    package func write(_ records: [RecordWrite]) async -> RecordOutcome {
        await commitChange { .writeRecords($0, records) }
    }

    /// Acquires a cluster-wide lock on `name`, held until `release`. Returns nil if another holder did not finish in time.
    ///
    /// - Parameter voters: The nodes to ask in a large cluster; nil for a majority of all nodes.
    package func claimRequest(_ name: String, among voters: [ReplicaID]? = nil) async -> RequestClaim? {
        await onLoopAsync { await $0.requestClaims.acquire(name, among: voters) }
    }

    package func release(_ claim: RequestClaim) { host.loop.post { [host] _ in host.requestClaims.release(claim) } }

    package func isStoreCaughtUp() async -> Bool { await onLoop { [host] in host.storeHost.isCaughtUp } }

    package func unreadableStopSources() async -> [StopSource] {
        await onLoop { [host] in
            host.stopSources.update()
            return host.stopSources.unreadable
        }
    }

    package func endWaitForStopSources() async -> Result<Void, DatabaseError> {
        await onLoopAsync { host in
            do throws(DatabaseError) { return .success(try await host.stopSources.endWait()) } catch {
                return .failure(error)
            }
        }
    }

    package func catchUpRecords() async -> Bool { await onLoopAsync { await RecordsBarrier($0).wait() } }

    /// Whether this node is known to have every confirmed change.
    package func hasConfirmedChanges() async -> Bool { await onLoop { [host] in host.readLeases.isCurrent } }

    package func catchUpStore() async -> Bool { await onLoopAsync { await $0.storeHost.catchUp() } }

    /// Returns once the request is committed or refused.
    package func performProducerRequest(_ request: ProducerRequest) async -> RecordOutcome {
        await commit { .producer($0, request) }
    }

    package func forgetNode(_ node: String, acceptsLoss: Bool) async -> RecordOutcome {
        await commit { .forgetNode($0, node, acceptsLoss: acceptsLoss) }
    }

    /// Declares disks permanently lost, so that their journals continue without them.
    package func declareDisksLost(_ disks: [ReplicaID]) async -> RecordOutcome {
        await commit { .declareDisksLost($0, disks) }
    }

    /// Makes all nodes write this cluster version from now on.
    package func finalizeClusterVersion(_ version: UInt32, reason: [UInt8]) async -> RecordOutcome {
        await commit { .finalizeVersion($0, version: version, reason: reason) }
    }

    /// Like `commit`, but also waits until every node that accepts requests uses the change.
    private func commitChange(_ event: @escaping @Sendable (Ticket) -> NodeEvent) async -> RecordOutcome {
        let deadline = Clock.instant() + RecordOutcome.timeout
        let outcome = await commit(event)
        guard outcome == .done else { return outcome }
        return await onLoopAsync { await $0.readLeases.confirmChange(of: .records, within: deadline - Clock.instant()) }
            ? .done : .unanswered
    }

    private func commit(_ event: @escaping @Sendable (Ticket) -> NodeEvent) async -> RecordOutcome {
        await onLoopAsync { await $0.writeRecord(within: RecordOutcome.timeout, event) }
    }

    // MARK: This node

    /// Makes drains wait for the clients and balancers of these listeners too.
    package func includeInDrain(_ listeners: [HTTPClientTracker]) async {
        await onLoop { [host] in host.includeInDrain(listeners) }
    }

    /// Returns when the clients have left and the journals are handed over, or soon after `delivery.drainTimeout`.
    package func drainToStop() async {
        if startupConfiguration.cluster.listen != nil, await read({ !$0.records(prefix: "alert/", at: $1).isEmpty }) {
            // An idle node stops faster than gossip spreads, and its peers would raise an alert. Wait for three heartbeats.
            await publishGossip("stopping", [1])
            try? await Task.sleep(for: min(currentConfiguration.cluster.lease * 3 / 8, .seconds(4)))
        }
        await onLoopAsync { await $0.drainToStop() }
    }

    package func drainProgress() async -> DrainProgress? { await onLoop { [host] in host.drainProgress } }
}
