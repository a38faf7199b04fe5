internal import EventLoop
internal import HTTP
internal import MailHistory
package import Primitives
internal import Relay
package import SQLiteDatabase
internal import Store
package import Submission

/// The `SenderActivity` of all nodes, in the store `requests` (`store.md`, 'Expiring stores').
package struct SenderActivityLog: Sendable {
    package enum RefusalCollection: String, Sendable { case rows = "refusals", totals = "refusal-totals" }

    private static let (secretUseCollection, clientCollection) = ("secret-uses", "clients")
    private static let flushInterval = Duration.seconds(3)
    /// The most entries that wait in memory while the store fails.
    private static let maximumUnwrittenEntries = 10_000

    private let services: NodeServices
    private var store: Store { services.stores.requests }

    package init(_ services: NodeServices) { self.services = services }

    /// When and from where these secrets were last used, by `StoredSecret.hash`.
    package func lastUses(of hashes: [String]) async -> [String: (at: String, client: String)] {
        let byKey = Dictionary(hashes.map { (Self.key(of: $0), $0) }) { first, _ in first }
        // Credentials must be listed even if the store fails, which `status` reports.
        let entries = (try? await store.entries(in: Self.secretUseCollection, prefix: "")) ?? []
        return entries.reduce(into: [:]) { uses, entry in
            if let hash = byKey[entry.key] {
                uses[hash] = (entry.writtenAt.rfc3339, String(decoding: entry.value, as: UTF8.self))
            }
        }
    }

    /// Visits the refusals hour by hour, newest first. If `visit` returns false, the scan stops at the end of that hour.
    package func scanRefusals(
        _ kind: RefusalCollection, since: WallTime, until: WallTime, _ visit: (RefusedMail) -> Bool
    )
        async throws(ServiceError)
    {
        let now = Clock.wall()
        var (next, end) = (Optional(Self.key(at: min(until, now + .days(1)))), Self.key(at: since) + "~")
        while let after = next, after < end {
            let page = try await store.query { file throws(DatabaseError) in
                try file.scan(kind.rawValue, after: after, limit: 500, at: now)
            }
            for entry in page.entries where entry.key < end {
                if try !visit((redacted(entry) ?? entry).decoded()) { end = entry.key.prefix { $0 != " " } + "~" }
            }
            next = page.next
        }
    }

    /// Removes erased addresses from the stored refusals.
    package func applyErasures() async throws(DatabaseError) {
        var (next, hasErased) = (Optional(""), false)
        while let after = next {
            let page = try await store.read { file throws(DatabaseError) in
                try file.scan(RefusalCollection.rows.rawValue, after: after, limit: 500, at: .epoch)
            }.get()
            let changed = page.entries.compactMap(redacted)
            try await store.merge(changed)
            // Also vacuum if another node redacted the rows first, because the originals remain in this file's free space.
            hasErased =
                hasErased
                || (changed + page.entries).contains {
                    String(decoding: $0.value, as: UTF8.self).contains(bytes: Erasures.erasedTextMarker)
                }
            next = page.next
        }
        guard hasErased else { return }
        try await store.vacuum()
        try await store.truncateWriteAheadLog()
    }

    /// The entry without erased addresses; nil if it has none. It is dated 1 ms later, to replace the original on all nodes.
    private func redacted(_ entry: StoreEntry) -> StoreEntry? {
        guard entry.collection == RefusalCollection.rows.rawValue,
            let erasures = services.storage.historyEvenIfDisabled?.erasures,
            var mail: RefusedMail = try? entry.decoded(), let time = WallTime(rfc3339: mail.at),
            [mail.sender ?? "", mail.recipient ?? "", mail.reply].contains(where: {
                erasures.hasErasedAddress(in: $0, at: time)
            })
        else { return nil }
        (mail.sender, mail.recipient, mail.reply) = (nil, Erasures.erasedTextMarker, "")
        var entry = entry
        (entry.value, entry.writtenAt) = (mail.encoded, entry.writtenAt + .milliseconds(1))
        return entry
    }

    /// Stores this node's activity until the task is cancelled.
    package func run() async {
        let activity = services.process.pipeline.senderActivity
        var (clients, nextLoad, unwritten) = ([String: WallTime](), Clock.instant(), [StoreEntry]())
        repeat {
            // The store logs its failures, and `status` reports them.
            if Clock.instant() >= nextLoad,
                let stored = try? await store.entries(
                    in: Self.clientCollection, prefix: "", limit: SenderActivity.maximumClients)
            {
                clients = Dictionary(stored.map { ($0.key, $0.writtenAt) }, uniquingKeysWith: max)
                nextLoad = Clock.instant() + .seconds(30)
            }
            let now = Clock.wall()
            for client in activity.syncKnownClients(Set(clients.keys))
            where clients[client].map({ now - $0 > .hours(1) }) ?? (clients.count < SenderActivity.maximumClients) {
                clients[client] = now
                unwritten.append(
                    .init(
                        collection: Self.clientCollection, key: client, value: [1], expiry: now + .days(7),
                        writtenAt: now)
                )
            }
            unwritten = Array((unwritten + takeEntries(of: activity, at: now)).suffix(Self.maximumUnwrittenEntries))
            if !unwritten.isEmpty, (try? await store.merge(unwritten.map { redacted($0) ?? $0 })) != nil {
                unwritten = []
            }
        } while (try? await Task.sleep(for: Self.flushInterval)) != nil
    }

    private func takeEntries(of activity: SenderActivity, at now: WallTime) -> [StoreEntry] {
        var entries = activity.takeSecretUses(at: now).map { hash, use in
            StoreEntry(
                collection: Self.secretUseCollection, key: Self.key(of: hash), value: Array(use.client.utf8),
                expiry: now + .days(400),
                writtenAt: use.time)
        }
        let (rows, totals) = activity.takeRefusals()
        guard let retention = services.process.currentConfiguration.history.retention else { return entries }
        for (kind, refusals, lifetime) in [
            (RefusalCollection.rows, rows, min(retention, .days(7))), (.totals, totals, .days(31)),
        ] {
            entries += refusals.map { id, mail in
                StoreEntry(
                    collection: kind.rawValue, key: "\(Self.key(at: WallTime(rfc3339: mail.at) ?? now)) \(id)",
                    value: mail.encoded, expiry: now + lifetime, writtenAt: now)
            }
        }
        return entries
    }

    /// The key prefix for an hour. It decreases over time, so that the newest hour sorts first.
    private static func key(at time: WallTime) -> String { String(999_999_999 - max(0, time.milliseconds) / 3_600_000) }

    /// Hashes the secret's hash again, so that the store holds nothing that allows offline password guessing.
    private static func key(of hash: String) -> String { hexadecimal(Array(SHA256.hash(Array(hash.utf8)).prefix(12))) }
}

extension RefusedMail {
    fileprivate var encoded: [UInt8] { HTTPResponse.json(self).body }
}
