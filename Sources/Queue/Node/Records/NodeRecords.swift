package import Cluster
package import Primitives

/// Replicates, stores and applies cluster records (`queue.md`, 'What is not in a journal').
extension Node {
    /// The keys of cluster records. They must not change, because other versions read them.
    enum RecordKey {
        static func drain(_ node: String) -> String { "drain/\(node)" }
        static let forgotten = "forgotten/"
        static func forgotten(_ disk: ReplicaID) -> String { "forgotten/\(disk.node)/\(disk.disk.bits)" }
        static let upstream = "upstream/"
        static let version = "cluster/version/"
        static func version(_ version: UInt32) -> String { "cluster/version/\(version)" }
        static func off(_ upstream: String) -> String { "upstream/\(upstream)/off" }
    }

    /// Loads the file of cluster records, or nil if there is none yet. Call this before `start`.
    package mutating func recover(records file: [UInt8]?) throws(RecordsError) {
        if let file { shared.records = try ClusterRecords(me: configuration.replica, file: file) }
    }

    mutating func record(_ ticket: Ticket, _ writes: [RecordWrite], by: String, ignoringDeadNodes: Bool = false) {
        do throws(RecordsError) {
            let version = try shared.records.set(writes, at: now.wall)
            shared.exchange.awaitMajority(for: version, ticket, ignoringDeadNodes: ignoringDeadNodes)
            if let note = Note(suppressionsIn: writes, by: by) { turn.log(note) }
            recordsChanged()
        } catch {
            turn.emit(.recorded(ticket, refused: error.description))
        }
    }

    // MARK: The exchange

    package var hasCaughtUpWithRecords: Bool { shared.records.isCaughtUp }

    package func recordsDigest(for peer: ReplicaID) -> RecordsDigest { shared.records.digest(for: peer) }

    package func hasRecords(in digest: RecordsDigest) -> Bool { shared.records.covers(digest) }

    /// Once per heartbeat: expires and applies records, and sends each peer a digest of those on this disk.
    mutating func exchangeRecords() {
        guard shared.exchange.beginRound(every: cluster.settings.pulseInterval, at: now.instant) else { return }
        if clock.isAgreed { shared.records.expire(at: now.wall) }
        applyQuarantine()
        readRules()
        reviewOutages()
        shared.suppressions.recount(shared.records, now)
        storeRecords()
        sendRecordDigests()
        followVersion()
        reviewMembers()
    }

    private mutating func sendRecordDigests() {
        for peer in cluster.acquainted.sorted() {
            turn.send(.recordsDigest(shared.records.digest(for: peer)), to: peer)
        }
    }

    mutating func recordsDigestReceived(_ digest: RecordsDigest, from peer: ReplicaID) {
        shared.records.acknowledged(by: peer, digest)
        if let delta = shared.records.delta(for: digest) { turn.send(.recordsDelta(delta), to: peer) }
        answerRecordAskers()
    }

    mutating func recordsDeltaReceived(_ delta: RecordsDelta, from peer: ReplicaID) {
        switch shared.records.merge(delta, from: peer) {
        case .nothing: break
        case .changed: recordsChanged()
        case .wantsMore:
            turn.send(.recordsDigest(shared.records.digest(for: peer)), to: peer)
            recordsChanged()
        }
    }

    // MARK: The disk

    private mutating func storeRecords() {
        guard let writing = shared.records.fileToStore() else { return }
        turn.emit(.cluster(.disk(.storeRecords(writing.bytes, at: writing.offset, version: writing.mark.number))))
    }

    mutating func recordsStored(_ version: UInt64) {
        shared.records.stored(through: DiskMark(version))
        storeRecords()
        for peer in cluster.acquainted.sorted() {
            turn.send(.recordsDigest(shared.records.digest(for: peer)), to: peer)
            if let delta = shared.records.delta(forPeer: peer) {
                turn.send(.recordsDelta(delta), to: peer)
            }
        }
        answerRecordAskers()
    }

    private mutating func answerRecordAskers() {
        guard shared.exchange.hasWaitingWrites else { return }
        shared.exchange.confirmWrites(shared.records, known: cluster.acquainted, alive: peers.alive, &turn)
    }

    // MARK: Applying records

    mutating func recordsChanged() {
        storeRecords()
        shared.suppressions.recount(shared.records, now)
        applyRecords()
    }

    /// Puts the cluster records into effect. It is idempotent, and called after every change.
    mutating func applyRecords() {
        guard storage.recovery.isOver else { return }
        followVersion()
        applyRoutingRecords()
        applyQuarantine()
        readRules()
        for lane in outbound.lanes.indices {
            let isOff = shared.records.value(RecordKey.off(outbound.lanes[lane].upstream.name), at: now.wall) != nil
            if router.monitor.health[lane].isDisabled != isOff { enableUpstream(lane, !isOff) }
        }
        applyGivenUpDisks()
        for disk in cluster.acquainted where isForgotten(disk, at: now) {
            carryOut(cluster.forget(disk, at: now.instant))
            shared.records.forget(disk)
            turn.emit(.forgotten(disk))
        }
        reviewMembers()
        followDrain(record: shared.records.value(RecordKey.drain(configuration.replica.node), at: now.wall))
    }

    /// The record with this key, including its writer and time; nil if it is missing, removed or expired.
    package func recorded(_ key: String, at now: Now) -> ClusterRecord? {
        shared.records.visibleRecord(key, at: now.wall)
    }

    /// The parts between `prefix` and `suffix` of the matching keys, such as the NAME in `upstream/NAME/off`.
    func recordedNames(prefix: String, suffix: String = "", at now: Now) -> [String] {
        shared.records.records(prefix: prefix, at: now.wall).compactMap { record in
            record.key.removing(prefix: prefix)?.removing(suffix: suffix)
        }
    }
}
