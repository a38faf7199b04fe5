internal import Configuration
internal import EventLoop
internal import IMAP
internal import Logging
package import Node
package import NodeServices
internal import Platform
internal import Primitives
package import Relay
internal import SMTP
internal import Submission
internal import Synchronization

/// Reads mailboxes, each in a task of its own, on an event loop that carries no mail.
package final class MailboxReader: Sendable {
    private let services: NodeServices
    private let relay: RelayHandle
    private let schedules = Mutex<[MailboxWatch: MailboxSchedule]>([:])
    /// Started for the first mailbox.
    private let network = Mutex<(loop: Loop, resolver: Resolver)?>(nil)

    package init(_ services: NodeServices, _ relay: RelayHandle) { (self.services, self.relay) = (services, relay) }

    /// Starts a pass over the new messages if one is due.
    ///
    /// - Parameters:
    ///   - interval: Nil while no message is expected.
    ///   - visit: Returns false to get the message again in the next pass.
    package func poll(
        _ watch: MailboxWatch, every interval: Duration?, visit: @escaping @Sendable (MailboxMessage) async -> Bool,
        finish: @escaping @Sendable (MailboxPass) async -> Void = { _ in }
    ) {
        guard withSchedule(of: watch, { $0.beginIfDue(every: interval, at: Clock.instant()) }) else { return }
        Task(executorPreference: TaskPool.shared) {
            await finish(await self.read(watch, visit))
            self.withSchedule(of: watch) { $0.finish(at: Clock.instant()) }
        }
    }

    /// Lets the next poll log in at once, because the operator has asked for it.
    package func endPause(of watch: MailboxWatch) { withSchedule(of: watch) { $0.endPause(at: Clock.instant()) } }

    private func read(_ watch: MailboxWatch, _ visit: @escaping @Sendable (MailboxMessage) async -> Bool) async
        -> MailboxPass
    {
        // A new node that lacks the position would skip to the end of the mailbox.
        guard await services.records.catchUpRecords() else { return .interrupted }
        let before = await storedState(of: watch)
        var start = before
        for rewind in await services.recordValues(MailboxRewind.self) { start.apply(rewind) }
        var (state, doubt, error) = await scan(watch, from: start, visit)
        let schedule = withSchedule(of: watch) {
            $0.recordResult(hasFailed: error != nil)
            return $0
        }
        if error == nil || schedule.isFailureConfirmed { state.failure = error?.text }
        if state.failure != before.failure {
            relay.log.log(
                error == nil ? "mailbox-recovered" : "mailbox-unreadable", error == nil ? .info : .warning,
                [.init("mailbox", watch.subject)] + (error.map { [.init("reason", $0.text)] } ?? []))
        }
        // If this fails, the messages are read again, and recognised as duplicates.
        if state != before { _ = await services.records.write([state.recordWrite]) }
        if let error { return schedule.isFailureLasting ? .failed(reason: error.text) : .interrupted }
        guard state.positions.allSatisfy({ $0.postponed.count == $0.unfetchedSince?.count ?? 0 }) else {
            return .interrupted
        }
        let latest = state.positions.compactMap { $0.unfetchedSince?.values.max() }.max()
        return doubt.map { .doubtful(reason: $0) }
            ?? .complete(unfetchedSince: latest.map { .epoch + .seconds($0 + 1) })
    }

    private func scan(
        _ watch: MailboxWatch, from before: MailboxState, _ visit: @escaping @Sendable (MailboxMessage) async -> Bool
    ) async -> (MailboxState, doubt: String?, IMAPError?) {
        do throws(IMAPError) {
            let (loop, resolver) = try startedNetwork()
            let secret = try await secret(for: watch)
            return await loop.perform {
                var state = before
                do throws(IMAPError) {
                    let connection = try await IMAPConnection(to: watch.account, on: loop, resolver)
                    defer { connection.close() }
                    try await connection.logIn(watch.account.login, secret: secret)
                    let scan = MailboxScan(watch: watch, connection: connection, visit: visit) { uid in
                        self.relay.log.log(
                            "mailbox-message-skipped", .warning,
                            [.init("mailbox", watch.subject), .init("uid", "\(uid)")])
                    }
                    let doubt = try await scan.run(&state)
                    return (state, doubt, nil)
                } catch {
                    if error.isLoginRefusal {
                        self.withSchedule(of: watch) { $0.recordRefusal(error, of: secret, at: Clock.instant()) }
                    }
                    return (state, nil, error)
                }
            }
        } catch {
            return (before, nil, error)
        }
    }

    private func secret(for watch: MailboxWatch) async throws(IMAPError) -> String {
        let schedule = withSchedule(of: watch) { $0 }
        let secret = try await relay.secret(forMailbox: watch.account.login, replacing: schedule.secretToReplace)
            .mapError { IMAPError($0.text) }.get()
        if let refusal = schedule.standingRefusal(of: secret, at: Clock.instant()) { throw refusal }
        return secret
    }

    private func startedNetwork() throws(IMAPError) -> (loop: Loop, resolver: Resolver) {
        do {
            return try network.withLock { network in
                if let network { return network }
                let loop = try Loop(name: "mailboxes")
                let started = (loop: loop, resolver: try Resolver(on: loop))
                try loop.start()
                network = started
                return started
            }
        } catch {
            throw IMAPError("\(error)")
        }
    }

    private func withSchedule<Result: Sendable>(of watch: MailboxWatch, _ use: (inout MailboxSchedule) -> Result)
        -> Result
    {
        schedules.withLock { use(&$0[watch, default: MailboxSchedule()]) }
    }

    private func storedState(of watch: MailboxWatch) async -> MailboxState {
        await services.records.records(prefix: MailboxState.recordKeyPrefix + watch.recordName).first.flatMap {
            MailboxState($0)
        }
            ?? MailboxState(recordName: watch.recordName)
    }

    /// Whether any node has found that the mailbox cannot be read.
    package func problem(of watch: MailboxWatch) async -> Problem? {
        guard let failure = await storedState(of: watch).failure else { return nil }
        return Problem(
            .mailboxUnreadable, severity: .warning, subject: watch.subject,
            summary: "the \(watch.isForBounces ? "bounce mailbox of" : "seed mailbox") \(watch.subject) cannot be read",
            remoteReply: failure,
            effect: watch.isForBounces
                ? "its bounces stay unread, so failed mail counts as delivered and is not resent"
                : "the results of its canaries are unknown, and count against no upstream",
            automaticAction:
                "keeps trying; after a refused login it waits 15 minutes or more, unless the secret changes",
            remedy: [
                .step(
                    "check the mailbox's settings and account, then",
                    run: "baton upstreams " + (watch.isForBounces ? "reset \(watch.subject)" : "test NAME"))
            ])
    }
}
