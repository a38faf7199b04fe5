internal import Cluster
internal import DataDirectory
internal import EventLoop
internal import Journal
package import Node
package import Platform
package import Primitives
internal import Routing
internal import SMTP

/// The unfinished messages in journal files that no node has open. Its functions block.
///
/// It reads them with the same code as a starting node: the frames are replayed into a node that is never started.
package struct OfflineQueue: Sendable {
    package struct Entry: Sendable {
        package var status: MessageStatus
        /// The message's last delivery attempt has no recorded outcome.
        package var isUncertain: Bool
        /// The message in backup form, without its content.
        package var backupMessage: BackupMessage?
    }

    package let time: WallTime
    package private(set) var entries: [Entry] = []
    /// A description of each damaged range.
    package private(set) var damageDescriptions: [String] = []
    private var files: [JournalID: OpenJournal] = [:]

    /// - Parameters:
    ///   - paths: Oldest first.
    ///   - willRead: Gets the index of each file.
    package init(_ paths: [(journal: JournalID, path: String)], willRead: (Int) -> Void = { _ in }) throws {
        let now = Clock.now()
        time = now.wall
        var configuration = NodeConfiguration(
            cluster: "", replica: ReplicaID(node: "export", disk: DiskID(.zero)), hostname: "localhost",
            upstreams: [Upstream(name: "none", addresses: ["127.0.0.1:25"])], routes: [Route(upstreams: ["none"])],
            seed: 0)
        configuration.uncertain = .hold
        var node = Node(configuration: configuration, at: now)
        var open: Set<MessageID> = []
        var fields: [MessageID: [String]] = [:]
        for (index, (journal, path)) in paths.enumerated() {
            willRead(index)
            let file = try OpenJournal(journal, try OpenFile(path, .read))
            files[journal] = file
            node.recover(journal: journal, promise: nil, isMarkedDamaged: false, at: now)
            func read(_ frame: (ScannedFrame) -> Void) throws -> ScanResult {
                try scanJournal(
                    journal, length: file.size, afterDamage: .resynchronize,
                    read: { offset, count in try file.readToleratingBadBlocks(at: offset, count: count) }, frame: frame)
            }
            let result = try read { frame in
                switch frame.record {
                case .accept(let accept) where !accept.headerFields.isEmpty:
                    fields[accept.id] = StoredField.encodeForExport(accept.headerFields)
                case .attempt(let attempt): open.insert(attempt.message)
                case .outcome(let outcome): open.remove(outcome.message)
                default: break
                }
                node.recover(frame: frame, of: journal)
            }
            // Ignore the repairs that a starting node would make to the file.
            _ = try node.finishRecovery(journal: journal, scan: result) { _ = try read($0) }
            damageDescriptions += result.damagedRanges.map { "\(path): \($0)" }
        }
        for message in node.list(QueueFilter(), limit: .max, at: now).messages {
            let stored = node.envelopeOptions(of: message.id).map {
                BackupMessage(message, $0, fields: fields[message.id] ?? [])
            }
            entries.append(Entry(status: message, isUncertain: open.contains(message.id), backupMessage: stored))
        }
    }

    /// The message as an `.eml` file; nil if the journal ends in the middle of it.
    package func content(of entry: Entry) throws(FileError) -> [UInt8]? {
        var bytes: [UInt8] = []
        for run in entry.status.content.byteRanges {
            let piece = try files[entry.status.content.journal]?.read(at: run.offset, count: Int(run.byteCount))
            guard let piece, piece.count == Int(run.byteCount) else { return nil }
            bytes += piece
        }
        return DotStuffing.unstuffed(bytes)
    }
}
