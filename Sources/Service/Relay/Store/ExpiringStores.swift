internal import DataDirectory
internal import EventLoop
internal import Node
internal import Primitives
internal import SQLiteDatabase
internal import Store

/// The stores of the audit log and of the responses to idempotent requests (`store.md`, 'Expiring stores'). Confined to the loop.
final class ExpiringStores: ProblemSource {
    private static let deletionInterval = Duration.seconds(10)
    /// The most entries that one transaction deletes.
    private static let deletionsPerTransaction = 1000

    private unowned let host: NodeHost
    private let auditLink: StoreLink
    private let requestsLink: StoreLink

    init(_ host: NodeHost) {
        self.host = host
        auditLink = StoreLink(.audit, host, failureEvent: "audit-failed")
        requestsLink = StoreLink(.requests, host, failureEvent: "requests-failed")
    }

    var audit: Store { auditLink.store }
    var requests: Store { requestsLink.store }

    func start() {
        let host = host
        host.loop.spawnLocal { await host.notedResponses.run(self.requestsLink.store, on: host) }
        for link in [auditLink, requestsLink] {
            host.loop.spawnLocal {
                var nextDeletion = Clock.instant()
                repeat {
                    await link.tick()
                    guard Clock.instant() >= nextDeletion else { continue }
                    while await ExpiringStores.deleteExpired(from: link.store), !host.isStopped { await link.tick() }
                    // Requests wait for these stores, so only a small file may be rewritten. `status` reports a failure.
                    let limit = min(await host.roomForRewrite, 16 << 20)
                    while (try? await link.store.releaseFreeSpace(rewritingUpTo: limit)) == true, !host.isStopped {
                        await link.tick()
                    }
                    nextDeletion = Clock.instant() + ExpiringStores.deletionInterval
                } while await host.sleepWhileRunning(StoreHost.tickInterval)
            }
        }
    }

    /// Deletes a batch of expired entries on this node only. Returns whether more may remain.
    private static func deleteExpired(from store: Store) async -> Bool {
        guard let now = Clock.agreedWall(grace: WallTime.expiryGracePeriod) else { return false }
        let collections = Array(store.status.entryCounts.keys)
        let result = await store.read { file throws(DatabaseError) in
            for name in collections
            where try file.discard(in: name, expiringBefore: now, limit: deletionsPerTransaction)
                == deletionsPerTransaction
            {
                return true
            }
            return false
        }
        // The error can be dropped here, because the store logs it and `baton status` reports it.
        return (try? result.get()) == true
    }

    func reportStatus(in status: inout NodeStatus) {
        auditLink.reportStatus(in: &status, effect: "operator actions are not recorded in this node's audit log")
        requestsLink.reportStatus(
            in: &status, effect: "this node may recognise repeated API requests for only 15 minutes")
    }
}

extension NodeHost {
    /// How many bytes of rows a database may have to be rewritten now. `VACUUM` needs twice that, and mail keeps as much again.
    var roomForRewrite: UInt64 {
        get async {
            guard let space = DiskSpace(at: dataPath) else { return 0 }
            let reserve = await loop.perform { self.withNode { $0.minimumFreeBytes(ofDisk: space.total) } }
            return (space.free.bytes - min(space.free.bytes, reserve)) / 3
        }
    }
}
