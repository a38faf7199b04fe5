internal import EventLoop
internal import EventStore
internal import Feedback
internal import MailEvents
internal import MailHistory
internal import Platform
internal import Primitives
internal import Synchronization

/// Imports the reports that older releases wrote to `history/feedback-*`. Peers get them through history replication.
extension HistoryFollower {
    /// Imports the files, but keeps them until cluster version 3 rules out a downgrade.
    func migrateFeedbackFiles(on host: NodeHost) async {
        var imported: Set<String> = []
        repeat {
            let isFinal = await host.loop.perform { host.withNode { $0.mayWrite(3) } }
            do throws(DatabaseError) {
                defer { hasImportedFeedback.store(true, ordering: .relaxed) }
                try await importFeedbackFiles(deleting: isFinal, &imported)
                if isFinal || imported.isEmpty { return }
            } catch {
                log.logHistoryFailure(error)
            }
        } while (try? await Task.sleep(for: .seconds(30))) != nil
    }

    /// Continues past a file that cannot be imported, and throws the last error at the end.
    func importFeedbackFiles(deleting: Bool, _ imported: inout Set<String>) async throws(DatabaseError) {
        var failure: DatabaseError?
        let names = try await runOnExportThread { history throws(DatabaseError) in try history.fileNames() }.get()
        for path in names.filter({ $0.hasPrefix("feedback-") }).map({ "\(directory.historyPath)/\($0)" }) {
            do throws(DatabaseError) {
                if !imported.contains(path) { try await store(reportsIn: runBlocking { try readFile(path) ?? [] }) }
                imported.insert(path)
                if deleting { try await runBlocking { try removeFile(at: path) } }
            } catch {
                failure = error
            }
        }
        if let failure { throw failure }
    }

    private func runBlocking<Value: Sendable>(_ work: @escaping @Sendable () throws -> Value)
        async throws(DatabaseError)
        -> Value
    {
        try await runOnExportThread { _ throws(DatabaseError) in try DatabaseError.wrapping(work) }.get()
    }

    /// A record consists of its length, its CRC-32C and its bytes. The last one may be torn.
    private func store(reportsIn bytes: [UInt8]) async throws(DatabaseError) {
        var (reader, notes) = (ByteReader(bytes), [MailNote.WithRecipientKey]())
        while let count: UInt32 = try? reader.read(), let sum: UInt32 = try? reader.read(), count <= reader.remaining {
            let encoded = Array(bytes[reader.position...].prefix(Int(count)))
            var checksum = CRC32C()
            checksum.update(encoded)
            guard checksum.value == sum, let record = try? FeedbackRecord(decoding: encoded) else { break }
            notes += MailEvent(record, user: "", node: directory.replica.node).notes
            reader = ByteReader(bytes, in: reader.position + encoded.count..<bytes.count)
            guard notes.count >= 4000 else { continue }
            try await store(notes)
            notes = []
        }
        try await store(notes)
    }
}
