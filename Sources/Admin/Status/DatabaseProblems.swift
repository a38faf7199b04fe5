internal import MailHistory
internal import Node
internal import Relay
internal import SendingAPI

extension NodeServices {
    /// The node's status, including the problems of its SQLite databases.
    func status() async -> NodeStatus {
        let databases = [
            (audit.health.failure, "operator actions are not recorded in this node's audit log"),
            (idempotencyLog.health.failure, "this node recognises repeated API requests for only 15 minutes"),
            (history?.failure, "this node's message history is incomplete"),
        ]
        var status = await state.status()
        status.problems += complaints.problems + domains.problems + (broadcasts?.problems ?? [])
        for case (let error?, let effect) in databases {
            status.problems.append(
                Problem(
                    .databaseFailed, severity: .warning, summary: error.description, effect: effect,
                    baton: "accepts and delivers mail as usual; the queue does not depend on this file",
                    you: error.isDamaged
                        ? "stop the node, move the file and its -wal and -shm files away, and start the node"
                        : "check the file's permissions and the free space: df -h"))
        }
        status.problems += history?.condition.problems(at: status.time) ?? []
        return status
    }
}
