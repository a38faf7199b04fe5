internal import DataDirectory
internal import EventLoop
internal import Feedback
internal import FeedbackRecording
internal import Glibc
internal import MailEvents
internal import MailHistory
internal import Platform
internal import Primitives
internal import Routing

/// The files `history/feedback-*`, in which releases before 0.3.0 kept upstreams' reports.
struct FeedbackFiles {
    private static let notesPerTransaction = 4000

    private let folder: String
    private let identity: DiskIdentity
    private let progress: StartProgress?

    init(in folder: String, of identity: DiskIdentity, progress: StartProgress?) {
        (self.folder, self.identity, self.progress) = (folder, identity, progress)
    }

    /// Stores the reports durably in the history, from which the peers copy them. Returns the paths of the files.
    func importAll() throws -> [String] {
        guard access(folder, F_OK) == 0 else { return [] }
        let paths = try directoryEntries(folder).filter { $0.hasPrefix("feedback-") }.map { "\(folder)/\($0)" }
        guard !paths.isEmpty else { return [] }
        let history = MailHistory(directory: folder, node: identity.node, cluster: identity.cluster)
        var damage: Set<DatabaseError> = []
        while true {
            do {
                let writer = try HistoryWriter(history, classifier: .standard)
                for path in paths { try store(reportsIn: readFile(path) ?? [], writer) }
                return paths
            } catch let error as DatabaseError where error.isDamaged && damage.insert(error).inserted {
                // A damaged history must not keep mail from flowing. `status` lists the files in quarantine.
                history.recordDamage(error)
                try history.quarantineDamagedFiles(now: Clock.wall(), includingRetired: true) { _ in }
            }
        }
    }

    /// A record consists of its length, its CRC-32C and its bytes. The last one may be torn.
    private func store(reportsIn bytes: [UInt8], _ writer: HistoryWriter) throws(DatabaseError) {
        var (reader, notes) = (ByteReader(bytes), [MailNote.WithRecipientKey]())
        while let count: UInt32 = try? reader.read(), let sum: UInt32 = try? reader.read(), count <= reader.remaining {
            progress?.report("migrating upstreams' reports")
            let encoded = Array(bytes[reader.position...].prefix(Int(count)))
            var checksum = CRC32C()
            checksum.update(encoded)
            guard checksum.value == sum, let record = try? FeedbackRecord(decoding: encoded) else { break }
            notes += MailEvent(record, user: "", node: identity.node).notes
            reader = ByteReader(bytes, in: reader.position + encoded.count..<bytes.count)
            if notes.count >= Self.notesPerTransaction { try writer.store(exchange(&notes, with: [])) }
        }
        try writer.store(notes)
    }
}
