internal import Crashes
internal import EventLoop
internal import MailAPI
package import MailEvents
package import Node
package import NodeServices
internal import Platform
package import Primitives
internal import Relay
internal import SendingAPI
internal import Synchronization

/// Runs the broadcasts whose journals this node owns, and the upkeep of lists and broadcasts.
package final class BroadcastHost: Sendable {
    /// The range of the pause between steps, in seconds. It doubles while no broadcast makes progress.
    private static let pauses = 0.004...0.25
    private static let reviewInterval = Duration.seconds(5)

    let services: NodeServices
    private let activity = ActivityBuffer()
    private let renderer = WorkThread("broadcast")
    private let sleeper = Sleeper("broadcast-timer")
    private let upkeepSleeper = Sleeper("list-upkeep")
    private let stalled = Mutex<[Problem]>([])

    package init(_ services: NodeServices) { self.services = services }

    deinit { renderer.abandon() }

    var relay: RelayHandle { services.relay }
    package var problems: [Problem] { stalled.withLock { $0 } }

    func wake() { sleeper.wake() }

    /// Notes an open or a click for the filters of segments.
    package func noteActivity(_ event: MailEvent.Kind, by address: String, key: String, at time: WallTime) {
        if let kind = ContactActivity(rawValue: event.rawValue) { activity.add(kind, by: address, key: key, at: time) }
    }

    func sender(of mail: BulkMail, key name: String) async throws(ServiceError) -> BulkSender {
        guard let key = relay.keys.key(named: name) else {
            throw ServiceError("the list's key \(name) does not exist; create it again with baton key add", .conflict)
        }
        let size = Int(relay.presentConfiguration.smtp.maximumMessageSize.bytes)
        do { return try await BulkSender(mail, key: key, maximumSize: size, relay.pipeline, renderer) } catch {
            throw ServiceError(error)
        }
    }

    /// Gives each broadcast one step in turn. Returns when its task is cancelled.
    package func run() async {
        var (runs, pause, lastError) = ([JournalID: BroadcastRun](), BroadcastHost.pauses.upperBound, "")
        while !Task.isCancelled {
            let producers = await relay.read { $0.producers(at: $1) }
            runs = runs.filter { id, _ in producers.contains { $0.journal == id } }
            var hasChanged = false
            for status in producers {
                guard let store = await relay.store() else { break }
                var run = runs[status.journal] ?? BroadcastRun(self, BroadcastStore(store: store))
                await ActivityScope(Activity(.broadcast, status.journal.ulid, "rendering")).run {
                    do throws(ServiceError) {
                        if try await run.step(status, at: Clock.wall()) { hasChanged = true }
                    } catch {
                        report(error, after: &lastError)
                    }
                }
                runs[status.journal] = run
            }
            pause = hasChanged ? BroadcastHost.pauses.lowerBound : min(pause * 2, BroadcastHost.pauses.upperBound)
            if !hasChanged { await sleeper.sleep(seconds: pause) }
        }
    }

    /// Returns when its task is cancelled.
    package func runUpkeep() async {
        var (nextReview, nextReports, lastError) = (Clock.instant(), Clock.instant() + .minutes(1), "")
        while !Task.isCancelled {
            await upkeepSleeper.sleep(seconds: 0.5)
            guard let store = await relay.store() else { continue }
            do throws(ServiceError) {
                try await activity.flush(to: ListStore(store: store))
                guard Clock.instant() >= nextReview else { continue }
                nextReview = Clock.instant() + BroadcastHost.reviewInterval
                try await review(BroadcastStore(store: store))
                try await ListStore(store: store).discardRemoved()
                guard Clock.instant() >= nextReports else { continue }
                nextReports = Clock.instant() + .minutes(10)
                try await BroadcastReports(services: services, store: BroadcastStore(store: store)).saveDue()
            } catch {
                report(error, after: &lastError)
            }
        }
    }

    private func report(_ error: ServiceError, after last: inout String) {
        if error.text != last { relay.log.log("broadcast-failed", .error, [.init("reason", error.text)]) }
        last = error.text
    }

    /// Finds the broadcasts that need the operator, and cleans up after those that have lost their journal.
    private func review(_ store: BroadcastStore) async throws(ServiceError) {
        var problems: [Problem] = []
        for broadcast in try await store.unfinished(at: Clock.wall()) {
            if broadcast.isOrphaned, broadcast.isCancelled || broadcast.progress.sent != nil {
                // If no majority is reachable, the next review tries again.
                if await relay.isStoreCurrent() { _ = try await store.finish(broadcast, broadcast.progress) }
            } else if broadcast.state == .interrupted {
                problems.append(Problem(broadcast, "no node has reported on it since \(broadcast.updated.rfc3339)"))
            } else if broadcast.state == .sending, broadcast.progress.isBlocked {
                problems.append(Problem(broadcast, broadcast.progress.waitingFor ?? ""))
            }
        }
        stalled.withLock { [problems] in $0 = problems }
    }
}

extension Problem {
    fileprivate init(_ broadcast: Broadcast, _ reason: String) {
        let (id, definition) = (broadcast.id.description, broadcast.definition)
        self.init(
            .broadcastStalled, severity: .warning, subject: id,
            summary: "the broadcast to \(definition.list.name) has stopped: \(reason)",
            effect: "\(definition.contacts - broadcast.progress.cursor.position) contacts have not got it yet",
            baton: "continues where it stopped once the cause is gone",
            you: "baton broadcast show \(id) · baton broadcast cancel \(id)")
    }
}
