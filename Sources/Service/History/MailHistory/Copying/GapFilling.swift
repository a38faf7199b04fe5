/// Decides from whom a node copies the history of frames that reached it as gaps (`architecture.md`, 'Gaps').
///
/// `CopyPlan` sees such a loss only once the journal stops growing, because until then it looks like a reader's delay.
struct GapFilling: Sendable {
    /// How far the peers had read each compacted journal in the first round. Until this node is as far, it may yet find a gap.
    private var awaitedFrames: [String: Int]?
    /// For each journal with a gap that a peer still reads, the peers that can fill it in this round.
    private var sourcesByJournal: [String: [String]] = [:]

    /// The gaps that this round fills, as in `NodeOverview.gaps`.
    private(set) var fillableGaps: [String: Int] = [:]
    /// Whether a node has to read further before all gaps are known and can be filled.
    private(set) var awaitsReader = false

    mutating func beginRound(_ survey: ClusterHistoryOverview) {
        var peers = survey.overviews
        guard let own = peers.removeValue(forKey: survey.localNode) else { preconditionFailure("no local overview") }
        let awaited =
            awaitedFrames
            ?? Dictionary(peers.values.flatMap(\.reading), uniquingKeysWith: max)
            .filter { HistoryWriter.ReadPosition.followsCheckpoint($0.value) }
        awaitedFrames = awaited
        sourcesByJournal = [:]
        for (journal, gap) in own.gaps {
            let readers = peers.filter { $0.value.reading[journal] != nil }
            guard let frames = own.reading[journal], !readers.isEmpty else { continue }
            let intact = readers.filter { $0.value.gaps[journal] == nil }
            let sources = (intact.isEmpty ? readers : intact).filter { $0.value.reading[journal] ?? 0 >= gap }
            sourcesByJournal[journal] = frames >= max(gap, awaited[journal] ?? 0) ? sources.keys.sorted() : []
        }
        fillableGaps = own.gaps.filter { sourcesByJournal[$0.key]?.isEmpty == false }
        awaitsReader =
            sourcesByJournal.values.contains(where: \.isEmpty)
            || own.reading.contains { journal, frames in frames < awaited[journal] ?? 0 }
    }

    func handles(_ journal: String) -> Bool { sourcesByJournal[journal] != nil }

    /// - Parameter segments: The day's segments, by node and journal.
    func transfers(of day: Int, _ segments: [String: [String: MailHistory.SegmentPosition]], me: String)
        -> [HistoryCopying.Transfer]
    {
        var journalsBySource: [String: [String]] = [:]
        for (journal, sources) in sourcesByJournal {
            let copies = sources.compactMap { node in segments[node]?[journal].map { (node: node, position: $0) } }
            guard let (source, best) = copies.max(by: { $0.position.events < $1.position.events }) else { continue }
            if let own = segments[me]?[journal], own.frames <= best.frames, own.events >= best.events { continue }
            journalsBySource[source, default: []].append(journal)
        }
        return journalsBySource.sorted { $0.key < $1.key }.map {
            HistoryCopying.Transfer(day: day, source: $0.key, journals: $0.value.sorted(), fillsGaps: true)
        }
    }
}
