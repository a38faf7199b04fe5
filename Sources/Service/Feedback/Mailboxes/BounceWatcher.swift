internal import Cluster
internal import ClusterHistory
internal import Configuration
internal import EventLoop
internal import FeedbackRecording
internal import MailHistory
package import Node
package import NodeServices
internal import Platform
internal import Primitives
package import Relay
internal import Submission

/// Passes the bounces in upstreams' sending mailboxes to the node (`ops/docs/reference/canaries.md`).
package struct BounceWatcher: ProblemSource, Sendable {
    private let services: NodeServices
    private let relay: RelayHandle
    private let reader: MailboxReader

    package init(_ services: NodeServices, _ relay: RelayHandle, _ reader: MailboxReader) {
        (self.services, self.relay, self.reader) = (services, relay, reader)
    }

    private var mailboxes: [Configuration.BounceMailbox] { relay.currentConfiguration.bounceMailboxes }

    /// Returns when its task is cancelled.
    package func run() async {
        let sleeper = Sleeper("bounce-timer")
        var duty = NodeDuty("bounces")
        while await !sleeper.sleep(seconds: 1), !Task.isCancelled {
            guard await duty.review(isConfigured: !mailboxes.isEmpty, services, relay).isHeld else { continue }
            for mailbox in mailboxes {
                reader.poll(mailbox.watch, every: mailbox.interval) {
                    await relay.feedback.record(mailboxMessage: $0.content, of: mailbox.upstream, from: mailbox.origin)
                    {
                        await lastRecipients(of: $0, at: mailbox.upstream)
                    }
                }
            }
        }
    }

    /// A message may have left in several transactions, each with a notice of its own. A limit stops the last ones.
    private func lastRecipients(of messageID: String, at upstream: String) async -> [String]? {
        guard services.history != nil else { return [] }
        var query = MailQuery()
        (query.messageID, query.since, query.limit) = (
            messageID, Clock.wall() + .days(-7), RequestLimits.maximumPageSize
        )
        let parameters: Query<MailParameter> = [
            .messageId: messageID, .since: query.since.rfc3339, .limit: "\(query.limit)",
        ]
        // The notice is offered again after an error, which `status` shows.
        guard let found = try? await HistoryService(services).findMail(query, parameters: parameters),
            found.completeUpTo == nil
        else { return nil }
        let delivered = found.mail.filter { $0.state == "delivered" && $0.upstream == upstream }
        let last = delivered.max { $0.changed < $1.changed }
        return delivered.filter { $0.id == last?.id && $0.changed == last?.changed }.map(\.recipient)
    }

    /// Reads these upstreams' mailboxes now, even after a refused login.
    package func retry(_ upstreams: [String]) {
        for mailbox in mailboxes where upstreams.contains(mailbox.upstream) { reader.endPause(of: mailbox.watch) }
    }

    /// Reads the recent bounces again, because a restore has brought back the mail that they are about.
    package func rewind() async throws(ServiceError) {
        guard !mailboxes.isEmpty else { return }
        var write = MailboxRewind(id: hexadecimal(randomBytes(8))).recordWrite
        write.expiry = Clock.wall() + .days(7)
        guard await services.records.write([write]) == .done else {
            throw ServiceError("no majority of the nodes responds; repeat the restore", .unavailable)
        }
    }

    package func reportStatus(in status: inout NodeStatus) async {
        for mailbox in mailboxes {
            if let problem = await reader.problem(of: mailbox.watch) { status.problems.append(problem) }
        }
    }
}

extension Configuration.BounceMailbox {
    fileprivate var watch: MailboxWatch { MailboxWatch(account, for: .bounces(upstream: upstream)) }
}
