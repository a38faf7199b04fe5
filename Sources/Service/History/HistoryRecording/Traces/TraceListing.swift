internal import DataDirectory
internal import MailHistory
package import Primitives

/// The trace files in the history's directory.
package struct TraceListing: Sendable {
    package typealias JournalPaths = (journal: JournalID, paths: [String])

    /// By journal, and then oldest first.
    let parts: [TracePart]
    /// The deleted journals whose trace is a single file.
    let wholeTraces: [JournalID]
    private let partPaths: [JournalID: [String]]
    private let wholePaths: [JournalID: [String]]

    private init(_ names: [String], in directory: DataDirectory) {
        parts = TracePart.all(among: names, in: directory)
        wholeTraces = names.compactMap { $0.removing(suffix: ".journal").flatMap { ULID(text: $0) } }.map(
            JournalID.init)
        partPaths = Dictionary(grouping: parts, by: \.journal).mapValues { $0.map(\.path) }
        wholePaths = Dictionary(wholeTraces.map { ($0, ["\(directory.historyPath)/\($0).journal"]) }) { $1 }
    }

    static func following(_ directory: DataDirectory) -> DirectorySummary<TraceListing> {
        DirectorySummary(of: directory.historyPath) { TraceListing($0, in: directory) }
    }

    /// See `TraceIndex.files`.
    func files(with journals: [JournalID], in directory: DataDirectory) -> [JournalPaths] {
        var paths = partPaths
        for journal in journals { paths[journal, default: []].append(directory.journalPath(journal)) }
        return paths.merging(wholePaths) { $1 }.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }
}
