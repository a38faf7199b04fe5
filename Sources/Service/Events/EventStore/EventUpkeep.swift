internal import EventLoop
internal import MailEvents
internal import MailHistory
internal import Primitives
package import SQLiteDatabase
internal import Store

/// Retention and erasure.
extension EventLog {
    /// The maximum number of rows that one deletion removes.
    private static let maximumEntriesPerDeletion = 500

    package enum TrimOutcome: Sendable { case done, deletedExpired, deletedForSize }

    /// Deletes some expired or excess entries on this node only. Repeat it until it is `done`.
    package func trim(retention: Duration, maximumSize: UInt64) async throws(DatabaseError) -> TrimOutcome {
        let now = Clock.wall()
        let agreed = Clock.agreedWall(grace: min(retention, WallTime.expiryGracePeriod)) ?? .epoch
        let (oldest, backlogs) = (agreed + (Duration.zero - retention), Set(webhooks.map(\.backlogCollection)))
        let orphans = store.status.entryCounts.keys.filter {
            $0.hasPrefix(Webhook.backlogPrefix) && !backlogs.contains($0)
        }
        let (outcome, beginning) = try await store.read { file throws(DatabaseError) -> (TrimOutcome, WallTime) in
            guard file.headPosition > 0 else { return (.done, oldest) }
            var count = try file.discard(
                in: EventLog.batchCollection, expiringBefore: oldest + EventLog.sortTimeToExpiryOffset,
                limit: EventLog.maximumEntriesPerDeletion)
            count += try file.discard(
                in: EventLog.cursorCollection, expiringBefore: agreed, limit: EventLog.maximumEntriesPerDeletion)
            // Delete only stale entries of unknown webhooks, because this node may not have learnt of a new webhook yet.
            let stale = agreed + (EventLog.sortTimeToExpiryOffset - PendingEvents.lifetime)
            for backlog in orphans {
                count += try file.discard(in: backlog, expiringBefore: stale, limit: EventLog.maximumEntriesPerDeletion)
            }
            count += try file.discardRemovalMarkers(
                before: try file.earliestEntryTime(in: EventLog.batchCollection) ?? agreed,
                limit: EventLog.maximumEntriesPerDeletion)
            var outcome: TrimOutcome = count > 0 ? .deletedExpired : .done
            if count == 0, try file.size() > maximumSize {
                // Delete one batch (up to 256 KiB) per MiB of the size limit, so that one step cannot empty a small log.
                let limit = Int(min(max(maximumSize >> 20, 1), 16))
                count = try file.discard(
                    in: EventLog.batchCollection, expiringBefore: now + EventLog.sortTimeToExpiryOffset, limit: limit)
                if count > 0 { outcome = .deletedForSize }
            }
            return (outcome, try file.earliestEntryTime(in: EventLog.batchCollection) ?? now)
        }.get()
        guard outcome == .done else { return outcome }
        return try await index.discard(before: beginning) ? .deletedExpired : .done
    }

    /// Shrinks the files by one step. Returns whether another should follow.
    package func releaseFreeSpace(rewritingUpTo limit: UInt64) async throws(DatabaseError) -> Bool {
        if try await store.releaseFreeSpace(rewritingUpTo: limit) { return true }
        return try await index.releaseFreeSpace(rewritingUpTo: limit)
    }

    /// Rewrites the batches that name an erased address. The new versions replace the old ones on all nodes.
    package func applyErasures() async throws(DatabaseError) {
        guard try await oldestBatchTime() != nil else { return }
        try await forEachBatch(since: WallTime(milliseconds: 0), until: Clock.wall() + .days(365)) {
            entries throws(DatabaseError) in
            var rewritten: [StoreEntry] = []
            for var entry in entries {
                let events = try entry.events()
                let redacted = events.map { $0.redacted(erasures) }
                guard redacted != events else { continue }
                (entry.value, entry.writtenAt) = (EventBatch(redacted).bytes, entry.writtenAt + .milliseconds(1))
                rewritten.append(entry)
            }
            if !rewritten.isEmpty { try await store.merge(rewritten) }
        }
        try await store.truncateWriteAheadLog()
    }
}

extension MailEvent {
    /// Whether the recipient was erased. Webhooks and feeds omit such events.
    var isErased: Bool { Erasures.hasErasureMarker(recipient.utf8) }

    func redacted(_ erasures: Erasures) -> MailEvent {
        let time = message.id.ulid.time
        guard erasures.mayAffectMailAcceptedAt(time) else { return self }
        func text(_ text: String) -> String { erasures.redacted(text, at: time) }
        func address(_ text: String) -> String {
            String(decoding: erasures.redacted(address: Array(text.utf8), at: time), as: UTF8.self)
        }
        var event = self
        (event.message.sender, event.message.user) = (address(message.sender), address(message.user))
        event.recipient =
            Erasures.hasErasureMarker(event.message.sender.utf8) ? Erasures.erasedTextMarker : address(recipient)
        (event.reply, event.linkOrListName, event.message.messageID) = (
            text(reply), text(linkOrListName), text(message.messageID)
        )
        event.message.tags.removeAll { text($0).isEmpty }
        event.message.metadata.removeAll { text($0.value) != $0.value }
        event.message.headers.removeAll { text($0.value) != $0.value }
        guard event.isErased else { return event }
        (event.reply, event.linkOrListName, event.userAgent, event.visitorAddress) = ("", "", "", "")
        (event.message.metadata, event.message.headers) = ([], [])
        return event
    }
}
