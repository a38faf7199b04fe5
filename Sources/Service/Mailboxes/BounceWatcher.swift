internal import Cluster
internal import Configuration
internal import EventLoop
package import Node
package import NodeServices
internal import Platform
internal import Primitives
package import Relay
internal import Submission

/// Passes the bounces in upstreams' sending mailboxes to the node (`ops/docs/reference/canaries.md`).
package struct BounceWatcher: ProblemSource {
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
                    await relay.record(mailboxMessage: $0.content, of: mailbox.upstream, from: mailbox.origin)
                }
            }
        }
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
        guard await services.records.write([write], by: "restore") == .done else {
            throw ServiceError("no majority of the nodes responds; repeat the restore", .unavailable)
        }
    }

    package func problems(given status: NodeStatus) async -> [Problem] {
        var problems: [Problem] = []
        for mailbox in mailboxes {
            if let problem = await reader.problem(of: mailbox.watch) { problems.append(problem) }
        }
        return problems
    }
}

extension Configuration.BounceMailbox {
    fileprivate var watch: MailboxWatch { MailboxWatch(account, for: .bounces(upstream: upstream)) }
}
