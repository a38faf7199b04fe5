internal import Synchronization

/// The backups that have an audit entry, so that their pages need none. Losing one is safe: its next page is then audited.
final class AuditedBackups: Sendable {
    private struct Backup {
        let hasQueue: Bool
        var expiry: ContinuousClock.Instant
        var firstPages: Set<String> = []
    }

    private static let idleTimeout = Duration.minutes(10)

    /// By user and client address.
    private let backups = Mutex<[String: Backup]>([:])

    func begin(by reader: String, hasQueue: Bool) {
        backups.withLock { $0[reader] = Backup(hasQueue: hasQueue, expiry: .now + Self.idleTimeout) }
    }

    func coversMessages(for reader: String) -> Bool { use(reader) { $0.hasQueue } }

    /// Whether an entry covers this page. If not, the caller writes one, which covers the pages that follow.
    ///
    /// - Parameter firstPage: Names the page if it is the first of its part. Reading that again begins another backup.
    func covers(firstPage: String?, for reader: String) -> Bool {
        func add(to backup: inout Backup) -> Bool { firstPage.map { backup.firstPages.insert($0).inserted } ?? true }
        if use(reader, add) { return true }
        begin(by: reader, hasQueue: false)
        _ = use(reader, add)
        return false
    }

    private func use(_ reader: String, _ work: (inout Backup) -> Bool) -> Bool {
        backups.withLock { backups in
            backups = backups.filter { $0.value.expiry > .now }
            guard var backup = backups[reader] else { return false }
            defer { backups[reader] = backup }
            backup.expiry = .now + Self.idleTimeout
            return work(&backup)
        }
    }
}
