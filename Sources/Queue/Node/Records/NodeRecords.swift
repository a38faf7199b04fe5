package import Cluster
package import Primitives

/// Replicates, stores and applies cluster records (`queue.md`, 'What is not in a journal').
extension Node {
    /// Loads the file of cluster records, or nil if there is none yet. Call this before `start`.
    package mutating func recover(records file: [UInt8]?) throws(RecordsError) {
        if let file { records = try ClusterRecords(me: configuration.replica, file: file) }
    }

    mutating func writeRecords(_ ticket: Ticket, _ writes: [RecordWrite], ignoringDeadNodes: Bool = false) {
        do throws(RecordsError) {
            let version = try records.set(writes, at: now.wall)
            recordsExchange.awaitMajority(for: version, ticket, ignoringDeadNodes: ignoringDeadNodes)
            recordsChanged()
        } catch {
            turn.emit(.writeAnswer(ticket, refused: error.description))
        }
    }

    // MARK: The exchange

    package func recordsDigest(for peer: ReplicaID) -> RecordsDigest { records.digest(for: peer) }

    package func hasRecords(in digest: RecordsDigest) -> Bool { records.covers(digest) }

    package func hasStoredRecords(in digest: RecordsDigest) -> Bool { records.hasStored(digest) }

    package func recordsDelta(for digest: RecordsDigest) -> RecordsDelta? { records.delta(for: digest) }

    /// Whether this node has each of these records, or a later version.
    package func hasRecords(_ copied: [ClusterRecord]) -> Bool {
        copied.allSatisfy { one in records.record(one.key).map { $0.version >= one.version } ?? false }
    }

    package var areRecordsSynced: Bool { records.isSynced }

    /// Once per heartbeat: expires and applies records, and sends each peer a digest of those on this disk.
    mutating func exchangeRecords() {
        guard recordsExchange.beginRound(every: cluster.settings.heartbeatInterval, at: now.instant) else { return }
        if clock.isAgreedByMajority { records.expire(at: now.wall) }
        applyQuarantine()
        readRules()
        withdrawOutageSuppressions()

        recordsExchange.store(&records, &turn)
        recordsExchange.sendDigests(cluster, records, &turn)
        advanceClusterVersion()
        members.review(&cluster, records, peers, now)
    }

    mutating func recordsDeltaReceived(_ delta: RecordsDelta, from peer: ReplicaID) {
        switch records.merge(delta, from: peer) {
        case .nothing: break
        case .changed: recordsChanged()
        case .needsNextPart:
            turn.send(.recordsDigest(records.digest(for: peer)), to: peer)
            recordsChanged()
        }
    }

    mutating func recordsCopied(_ copied: [ClusterRecord]) {
        if records.adopt(copied) { recordsChanged() }
    }

    // MARK: Applying records

    mutating func recordsChanged() {
        recordsExchange.store(&records, &turn)

        applyRecords()
    }

    /// Puts the cluster records into effect. It is idempotent, and called after every change.
    mutating func applyRecords() {
        guard recovery.isOver else { return }
        advanceClusterVersion()
        sharing.applyRecords(&router, records, now)
        applyQuarantine()
        readRules()
        for lane in outbound.upstreamIDs {
            let isOff =
                records.value(RecordKey.disabledUpstream(outbound[lane].upstream.name), at: now.wall) != nil
            if router.monitor.health[lane].isDisabled != isOff { enableUpstream(lane, !isOff) }
        }
        applyGivenUpDisks()
        for disk in cluster.knownDisks where isForgotten(disk, at: now) {
            perform(cluster.forget(disk, at: now.instant))
            records.forget(disk)
            turn.emit(.diskForgotten(disk))
        }
        members.review(&cluster, records, peers, now)
        applyDrainRequest(record: records.value(RecordKey.drain(configuration.replica.node), at: now.wall))
    }

    /// Writes records for which nobody waits. Returns false if there is no room; status then reports `records-full`.
    @discardableResult
    mutating func writeInternalRecords(_ writes: [RecordWrite], logging event: LogEvent? = nil) -> Bool {
        guard !writes.isEmpty, (try? records.set(writes, at: now.wall)) != nil else { return false }
        if let event { turn.log(event) }
        recordsChanged()
        return true
    }
}
