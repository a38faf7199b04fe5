internal import HistoryRecording
internal import Node
internal import NodeServices
internal import Primitives

extension HistoryFollower {
    var lagProblem: Problem? {
        // A history that fails has its own problem.
        guard failure == nil, let time = completeUpTo(ifBehindFor: .minutes(1)) else { return nil }
        return Problem(
            .historyBehind, severity: .warning,
            summary: "the history is complete only up to \(time.rfc3339.prefix(19))Z",
            effect: "searches and reports lack later mail, and say so; mail is not affected",
            automaticAction: "catches up with the processor time and disk space that mail leaves free",
            remedy: [.step("if it lasts, stop other busy programs or add a core", run: "top"), .run("df -h")])
    }
}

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
        if let trim = lastTrimForSize, now - trim.at < Problem.sizeLimitWarningDuration {
            problems.append(
                .sizeLimitReached(
                    in: "history", lost: "finished messages were dropped from the history, up to \(trim.file)",
                    effect: "this node cannot find those messages, or report them by domain or sender"))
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

/// The problems of the message history.
struct HistoryProblems: ProblemSource {
    let services: NodeServices

    func reportStatus(in status: inout NodeStatus) {
        guard let history = services.history else { return }
        let failure = history.failure.map {
            Problem(
                .databaseFailed, severity: .warning, summary: $0.description,
                effect: "this node's message history is incomplete",
                automaticAction: "accepts and delivers mail as usual; the queue does not depend on this file",
                remedy: $0.isDamaged
                    ? ["stop the node, move the file and its -wal and -shm files away, and start the node"]
                    : [.step("check the file's permissions and the free space", run: "df -h")])
        }
        status.problems +=
            [failure].compactMap(\.self) + history.condition.problems(at: status.time)
            + [history.lagProblem].compactMap(\.self)
    }
}
