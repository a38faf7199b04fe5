internal import Cluster
package import ClusterHistory
internal import FoundationEssentials
internal import HTTP
internal import MailHistory
package import NodeServices
internal import Primitives
internal import SQLiteDatabase

/// The node's side of `baton restore`. Every part can be applied twice, so an interrupted restore is simply repeated.
///
/// All parts go to one node. The other nodes then copy the store and the history from it, as a replacement node would.
extension BackupService {
    package func beginRestore(_ asked: RestoreRequest) async throws(ServiceError) -> BeginRestoreAnswer {
        let manifest = asked.manifest
        try await checkSettings(for: manifest)
        let survey = try await BackupPreflight(services)
        guard survey.unreachableNodeReasons.isEmpty else {
            throw ServiceError(
                "a restore needs all nodes: \(survey.unreachableNodeReasons.joined(separator: "; ")). See baton status",
                .unavailable)
        }
        let store = services.backupStore
        let interceptRepeat = try await store.hasBegunRestore(manifest.id)
        let contents = Set(survey.overviews.values.flatMap(\.contents)).sorted()
        guard contents.isEmpty || interceptRepeat || asked.merge == true else {
            throw ServiceError(
                "the cluster is not empty: it has \(contents.joined(separator: ", ")). To add the backup to them, use --merge. "
                    + "If this is a drill, its nodes may have joined the real cluster: check baton nodes",
                .conflict)
        }
        if asked.dryRun != true {
            try await store.recordProgress([BackupStore.key(ofBackup: manifest.id): manifest.created])
            await audit(.init(manifest.summary + (asked.merge == true ? ", merged" : "")))
        }
        return BeginRestoreAnswer(dryRun: asked.dryRun == true, repeated: interceptRepeat)
    }

    private func checkSettings(for manifest: BackupManifest) async throws(ServiceError) {
        guard ULID(text: manifest.id) != nil else { throw ServiceError("\(manifest.id) is not the id of a backup") }
        try RequestLimits.check(manifest.created, "created", atMost: RequestLimits.maximumNameBytes)
        guard manifest.contents.historyDays == 0 || services.history != nil else {
            throw ServiceError(
                "the backup has message history, but history.retention is \"off\"; enable it for the restore",
                .conflict)
        }
    }

    /// Throws unless `beginRestore` was called for this backup, so that no part can bypass the audit entry written there.
    private func requireRestoreStore(of backup: String) async throws(ServiceError) -> BackupStore {
        let store = services.backupStore
        guard try await store.hasBegunRestore(backup) else {
            throw ServiceError("no restore of the backup \(backup) has begun", .conflict)
        }
        return store
    }

    package func restore(_ part: RestorePartRequest) async throws(ServiceError) -> RestorePartAnswer {
        let store = try await requireRestoreStore(of: part.backup)
        var answer = RestorePartAnswer()
        switch part.kind {
        case .store:
            let result: Result<Void, DatabaseError>
            do { result = try await store.merge(page: Array(part.body)) } catch {
                throw part.malformedError(error.reason)
            }
            try result.unwrapStoreResult()
        case .records: try await restore(records: part.decoded(), store)
        case .erasures:
            guard let follower = services.storage.historyEvenIfDisabled else {
                throw ServiceError("this node records no erasures", .notFound)
            }
            try await follower.add(part.decoded()).unwrapHistoryWrite()
        case .rows:
            let (history, day, rows) = (
                try services.requireHistory(), try part.historyDay(), try part.decoded() as SegmentRows
            )
            if await history.wantsRows(of: day) {
                try part.requireHistoryWritten(await history.store(rows, day: day))
            } else {
                answer.counts.skippedRows = rows.count
            }
        case .totals:
            let history = try services.requireHistory()
            let result = try await history.store(
                part.decoded(), day: part.historyDay(), hasRows: part.lacksRows != true,
                quarantines: history.condition.quarantineCount)
            try part.requireHistoryWritten(result)
        case .audit: try await restore(audit: part.decoded())
        case .auditedMessages: try await restore(auditedMessages: part.decoded())
        case .messages: answer = try await MessageRestore(services: services, store: store).restore(part.messages ?? [])
        }
        return answer
    }

    package func finishRestore(of manifest: BackupManifest, _ replicator: HistoryReplicator) async throws(ServiceError)
        -> DoneAnswer
    {
        // The empty write waits until a majority has stored the restored pages.
        try await requireRestoreStore(of: manifest.id).recordProgress([:])
        if !manifest.lacksStops { try await services.storage.endWaitForStopSources().unwrapStoreResult() }
        // Make `wait --for can-lose-one` wait until the other nodes have copied the restored history.
        replicator.invalidateComparisons()
        let compare = Endpoints.compareHistory.request()
        let silent = await services.askPeers(compare, timeout: PeerTimeout.listing).unresponsiveNodes
        await audit(.init(manifest.summary, actionSuffix: "finished"))
        return DoneAnswer(done: true, text: "restored \(manifest.summary)", silent: silent)
    }

    /// Restores cluster records, except those that were written or removed here more recently than in the backup.
    private func restore(records: [BackupRecord], _ store: BackupStore) async throws(ServiceError) {
        let suppressions = records.filter(\.isSuppression).map(\.record)
        try await store.merge(suppressions: suppressions).unwrapStoreResult()
        var existing: [String: ClusterRecord] = [:]
        for kind in BackupRecord.backedUpKinds {
            for record in await services.backup.records(ofKind: kind) { existing[record.key] = record }
        }
        let now = await services.state.time()
        var writes: [RecordWrite] = []
        for record in records.filter({ !$0.isSuppression }).map(\.record) {
            guard BackupRecord.backedUpKinds.contains(where: { record.key.hasPrefix(bytes: $0 + "/") }) else {
                throw ServiceError("\(record.key) is not a record that can be restored")
            }
            // The later record wins, except that the backup's warm-up always replaces the one that a new cluster has just begun.
            let wins = existing[record.key].map { $0.version.wall < record.version.wall } ?? true
            guard record.isVisible(at: now), wins || record.key.hasPrefix(bytes: "warmup/") else { continue }
            writes.append(RecordWrite(key: record.key, value: record.value, expiry: record.expiry))
        }
        guard !writes.isEmpty else { return }
        switch await services.records.write(writes) {
        case .done: break
        case .refused(let reason): throw ServiceError(reason, .conflict)
        case .unanswered: throw ServiceError.noMajority
        }
    }

    private func restore(auditedMessages lists: [AuditedMessages]) async throws(ServiceError) {
        guard lists.allSatisfy(\.isValid) else {
            throw ServiceError("a list of audited messages has a malformed id, or too many ids")
        }
        try await restore(audit: [], lists)
    }

    private func restore(audit listed: [AuditEntry], _ lists: [AuditedMessages] = []) async throws(ServiceError) {
        let entries = listed.compactMap(\.validated)
        guard entries.count == listed.count else { throw ServiceError("an audit entry has a malformed id") }
        if let error = await services.audit.add(entries, lists) {
            throw ServiceError("cannot write the audit log: \(error)", .failed)
        }
        guard await services.audit.awaitMajority(within: PeerTimeout.command) else { throw ServiceError.noMajority }
    }
}

extension BackupStore {
    fileprivate static func key(ofBackup id: String) -> String { "backup/\(id)" }

    fileprivate func hasBegunRestore(_ backup: String) async throws(ServiceError) -> Bool {
        try await !progressMarkers([BackupStore.key(ofBackup: backup)]).unwrapStoreResult().isEmpty
    }

    func recordProgress(_ markers: [String: String]) async throws(ServiceError) {
        guard try await write(markers: markers).unwrapStoreResult() else { throw ServiceError.noMajority }
    }
}

extension ServiceError {
    fileprivate static let noMajority = ServiceError(
        "a majority of the nodes did not confirm the change in time; see baton status", .unavailable)
}

extension BackupManifest {
    fileprivate var summary: String { "backup \(id) of \(cluster), taken \(created)" }
}

extension RestorePartRequest {
    fileprivate func malformedError(_ reason: String) -> ServiceError {
        ServiceError("a part with \(kind) is malformed: \(reason)")
    }

    /// Malformed history is the client's error, not the node's.
    fileprivate func requireHistoryWritten<Value>(_ result: Result<Value, DatabaseError>) throws(ServiceError) {
        if case .failure(let error) = result, error.isMalformedHistory {
            throw malformedError("an id or a row is invalid")
        }
        _ = try result.unwrapHistoryWrite()
    }

    fileprivate func decoded<Body: Decodable>() throws(ServiceError) -> Body {
        do { return try JSONDecoder().decode(Body.self, from: body) } catch { throw malformedError("\(error)") }
    }

    fileprivate func historyDay() throws(ServiceError) -> Int {
        guard let day, UInt16(exactly: day) != nil else { throw malformedError("expected day, in days since 1970") }
        return day
    }
}
