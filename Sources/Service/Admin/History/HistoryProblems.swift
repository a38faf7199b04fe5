internal import Node
internal import Primitives
internal import Relay

extension HistoryFileStatus {
    /// How long the warning stays after trimming. Trimming usually ends the disk shortage, which would otherwise go unnoticed.
    private static let trimWarningDuration = Duration.hours(1)

    func problems(at now: WallTime) -> [Problem] {
        var problems: [Problem] = []
        if let lastTrim, now - lastTrim.at < HistoryFileStatus.trimWarningDuration {
            problems.append(
                Problem(
                    .historyTrimmed, severity: .warning,
                    summary:
                        "disk space is short: finished messages were dropped from the history, up to \(lastTrim.file)",
                    effect: "this node cannot find those messages, or report them by domain or sender",
                    automaticAction: "drops the oldest days first, and keeps the totals and all unfinished messages",
                    remedy: [.step("free disk space or enlarge the disk", run: "df -h")]))
        }
        if !quarantinedFiles.isEmpty {
            let names = Set(quarantinedFiles.map(\.originalName)).sorted().joined(separator: ", ")
            problems.append(
                Problem(
                    .historyDamaged, severity: .warning, summary: "damaged history files were quarantined: \(names)",
                    effect: "find and report may be incomplete for those days; other days are not affected",
                    automaticAction:
                        "fetches those days from other nodes; a single node rebuilds what its journals still have",
                    remedy: [
                        "check the disk; if no other node has those days, delete history/damaged-* in the data directory"
                    ]
                ))
        }
        return problems
    }
}
