internal import FoundationEssentials
internal import MailHistory
internal import Primitives
internal import Routing

/// The responses of one copy, for the day that begins on 2026-09-21.
private struct HistoryCopy: Decodable {
    static let day = 20_717

    var erasures: [Erasures.Entry]
    var rows: SegmentRows
    var totals: [SegmentTotals]
}

/// A copy is stored or rejected. Either way the day can still be queried, and storing the copy again changes nothing.
func fuzzHistoryCopy(_ bytes: [UInt8]) throws(Broken) {
    guard let copy = try? JSONDecoder().decode(HistoryCopy.self, from: Data(bytes)) else { return }
    let files = FileManager.default
    // In memory if possible, because every step syncs.
    let parent = files.isWritableFile(atPath: "/dev/shm") ? "/dev/shm" : files.temporaryDirectory.path
    let path = "\(parent)/baton-fuzz-\(UUID())"
    do {
        try files.createDirectory(atPath: path, withIntermediateDirectories: false)
        let history = MailHistory(directory: path, node: "a")
        let result = Result { try (store(copy, in: history), store(copy, in: history)) }
        try files.removeItem(atPath: path)
        let (first, second) = try result.get()
        try expect(first == second, "a repeated copy changes the history")
    } catch {
        throw error as? Broken ?? Broken("\(error)")
    }
}

/// Returns what queries find afterwards.
private func store(_ copy: HistoryCopy, in history: MailHistory) throws -> ([MailRow], ReportSums) {
    let day = HistoryCopy.day
    do throws(DatabaseError) {
        try history.erasures.add(copy.erasures)
        try HistoryWriter(history, classifier: .standard).store(copy.rows, day: day, withSubjects: true)
        try history.store(copy.totals, day: day, isExpired: false, hasRows: true)
    } catch {
        guard error.description.contains(bytes: "malformed history") else { throw error }
    }
    let report = ReportQuery(since: MailHistory.start(of: day), until: MailHistory.start(of: day + 1))
    var (scan, sums) = (try ReportScan(history, report), ReportSums())
    while scan.position != nil { try scan.step(into: &sums) }
    return try (history.find(MailQuery()).rows, sums)
}
