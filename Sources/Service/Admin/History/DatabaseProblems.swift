internal import MailHistory
internal import Node
internal import NodeServices

/// The problems of the SQLite databases that are not stores.
struct DatabaseProblems: ProblemSource {
    let services: NodeServices

    func problems(given status: NodeStatus) -> [Problem] {
        let databases = [
            (services.audit.legacyFile.health.failure, "operator actions are not recorded in this node's audit log"),
            (
                services.idempotencyLog.legacyFile.health.failure,
                "this node recognises repeated API requests for only 15 minutes"
            ),
            (services.history?.failure, "this node's message history is incomplete"),
        ]
        let failures = databases.compactMap { error, effect in
            error.map {
                Problem(
                    .databaseFailed, severity: .warning, summary: $0.description, effect: effect,
                    automaticAction: "accepts and delivers mail as usual; the queue does not depend on this file",
                    remedy: $0.isDamaged
                        ? ["stop the node, move the file and its -wal and -shm files away, and start the node"]
                        : [.step("check the file's permissions and the free space", run: "df -h")])
            }
        }
        guard let history = services.history else { return failures }
        return failures + history.condition.problems(at: status.time) + [history.lagProblem].compactMap(\.self)
    }
}
