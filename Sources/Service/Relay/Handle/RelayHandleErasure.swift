internal import DataDirectory
package import MailHistory
internal import Node
internal import Platform
package import Primitives

/// The steps of `ErasureSweeper.swift` that concern this node's files.
extension RelayHandle {
    /// Removes erased addresses from the trace files. Files that are written later omit them anyway.
    package func redactTraces(progress: (_ remainingFiles: Int) -> Void) async throws(DatabaseError) {
        let history = traceFiles
        let files = try await run(on: host.disk.helpers.backgroundThread) { try history.filesToRedact() }
        var remaining = files.reduce(0) { $0 + $1.value.count }
        // Redact on the thread that writes trace files, one journal at a time so that compaction can run in between.
        for (journal, names) in files {
            progress(remaining)
            remaining -= names.count
            try await run(on: host.disk.helpers.backgroundThread) { try history.redact(journal, names) }
        }
    }

    /// The ids of the local journal files that were opened at or before `time`, and so may hold mail from that period.
    package func journalFiles(openedBy time: WallTime) async throws(DatabaseError) -> Set<String> {
        let journals = try await run(on: host.disk.helpers.backgroundThread) { [directory] in try directory.journals() }
        return Set(journals.filter { $0.ulid.time <= time }.map(\.description))
    }

    /// The files that were set aside because of damage. They stay until the operator deletes them.
    package func damagedFiles() async throws(DatabaseError) -> [String] {
        try await run(on: host.disk.helpers.readerThread) { [directory] in
            var names = try directoryEntries(directory.path)
            for folder in ["journals"] + StoreChannel.allCases.map({ "\($0)" }) where names.contains(folder) {
                names += try directoryEntries("\(directory.path)/\(folder)").map { "\(folder)/\($0)" }
            }
            return names.filter { $0.hasSuffix(".damaged") || $0.hasSuffix(DataDirectory.rescuedSuffix) }.sorted()
        }
    }

    /// Discards messages that are kept for resending and contain an erased address, from the journals that this node owns. Returns
    /// true once no local journal holds such a message that has been kept since `time` or earlier.
    package func discardErasedMail(_ erasures: Erasures, keptBy time: WallTime) async -> Bool {
        var (isDone, next) = (true, Optional(0))
        while let start = next {
            let page = await read { node, _ in node.keptEnvelopes(from: start) }
            let erased = page.found.filter { envelope in
                envelope.addresses.contains {
                    Erasures.hasErasureMarker(erasures.redacted(address: $0.bytes, at: envelope.message.ulid.time))
                }
            }
            await onLoop { [host] in host.feed(erased.map { .eraseKept($0.message) }) }
            if erased.contains(where: { $0.keptSince <= time }) { isDone = false }
            next = page.next
        }
        return isDone
    }

    /// The commit offset that this node knows for each journal, by journal id.
    package func committedOffsets(ownedOnly: Bool = false) async -> [String: UInt64] {
        await read { node, _ in
            let journals = node.committedJournals.filter { !ownedOnly || node.owns($0.journal) }
            return Dictionary(uniqueKeysWithValues: journals.map { ($0.journal.description, $0.committed) })
        }
    }

    private func run<Value: Sendable>(
        on thread: WorkThread, _ work: @escaping @Sendable () throws -> Value
    ) async throws(DatabaseError) -> Value {
        try await thread.run { Result { () throws(DatabaseError) in try DatabaseError.wrapping(work) } }.get()
    }
}
