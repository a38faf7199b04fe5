package import Cluster
package import Crashes
package import Primitives

/// The recorded crashes, and the items that they put in quarantine. Each crash is a cluster record `crash/ID/NODE`.
package struct Quarantine: Sendable {
    package struct Entry: Hashable, Sendable {
        package let id: ULID
        /// The latest crash of each node, oldest first. Never empty.
        package fileprivate(set) var crashes: [Crash]
        /// When the quarantine expires; nil if only an operator can end it.
        package fileprivate(set) var until: WallTime?

        package var item: Crash.SuspectItem? { crashes[0].item }
        package var isCancelled: Bool { crashes.allSatisfy(\.isCancelled) }

        package var releaseWrites: [RecordWrite] { crashes.map { RecordWrite(key: $0.key, value: nil) } }

        /// The writes that mark the item as cancelled. The crash records are kept, because readers must skip the item's frames for
        /// as long as any journal file contains them.
        package func cancellationWrites(at now: WallTime) -> [RecordWrite] {
            crashes.map { crash in
                var crash = crash
                crash.isCancelled = true
                return RecordWrite(key: crash.key, value: crash.encodedLine, expiry: until ?? now + .days(30))
            }
        }
    }

    package static let kind = "crash"
    package static let prefix = kind + "/"

    package private(set) var entries: [ULID: Entry] = [:]

    package init(_ records: [RecordWrite] = []) {
        for record in records {
            guard let node = record.key.removing(prefix: Quarantine.prefix)?.split(atFirst: "/")?.after,
                let crash = Crash(line: record.value, node: node)
            else { continue }
            var entry = entries[crash.id] ?? Entry(id: crash.id, crashes: [], until: record.expiry)
            entry.crashes = (entry.crashes + [crash]).sorted { ($0.time, $0.node) < ($1.time, $1.node) }
            entry.until = entry.until.flatMap { until in record.expiry.map { max(until, $0) } }
            entries[crash.id] = entry
        }
    }

    /// Oldest first.
    package var sorted: [Entry] { entries.values.sorted { ($0.crashes[0].time, $0.id) < ($1.crashes[0].time, $1.id) } }

    var items: Set<ULID> { Set(entries.values.compactMap(\.item?.id)) }

    /// The record of a new crash.
    ///
    /// After a first crash, a request is refused only briefly, because it may just have been in progress when something else
    /// crashed the node. A second crash on the same request rules out such a coincidence.
    static func record(of crash: Crash, isRepeat: Bool, at now: WallTime) -> RecordWrite {
        let duration: Duration? =
            switch crash.item?.kind {
            case .message, .broadcast: nil
            case .request, .submission: isRepeat ? .days(7) : .hours(1)
            case nil: .days(1)
            }
        return RecordWrite(key: crash.key, value: crash.encodedLine, expiry: duration.map { now + $0 })
    }
}

extension RecordWrite {
    package init(_ record: ClusterRecord) { self.init(key: record.key, value: record.value, expiry: record.expiry) }
}

extension Crash {
    package var key: String { keyPrefix + node }

    /// The prefix that the records of all nodes' crashes on the same item share.
    var keyPrefix: String { "\(Quarantine.prefix)\(id)/" }
}

extension Quarantine {
    private static let maximumListedProblems = 10

    var problems: [Problem] {
        let open = sorted.filter { !$0.isCancelled }
        let problems = open.prefix(Quarantine.maximumListedProblems).map(\.problem)
        guard open.count > problems.count else { return problems }
        return problems + [
            Problem(
                .quarantined, severity: .degraded, subject: "more",
                summary: "\(open.count - problems.count) more crashes are recorded", effect: "depends on the item",
                automaticAction: "keeps their items in quarantine",
                remedy: [.step("list them all", run: "baton quarantine list")])
        ]
    }
}

extension Quarantine.Entry {
    fileprivate var problem: Problem {
        let crashed =
            crashes.map(\.node).sorted().joined(separator: ", ")
            + " crashed at \(crashes[0].time.rfc3339) (\(crashes[0].signalName))"
        guard let item else {
            return Problem(
                .nodeCrashed, severity: .warning, subject: id.description, summary: crashed,
                effect: "no item was identified as the cause, so it may crash again",
                automaticAction: "reports the crash for a day",
                remedy: [
                    .step("report the bug", run: "baton quarantine show \(id)"),
                    .step("dismiss it", run: "baton quarantine release \(id)"),
                ])
        }
        let effect =
            switch item.kind {
            case .message: "it is held if still queued, and may be missing from the history and from webhooks"
            case .broadcast: "it is paused"
            case .request, .submission: "identical ones are refused until \(until?.rfc3339 ?? "it is released")"
            }
        return Problem(
            .quarantined, severity: .degraded, subject: id.description,
            summary: "\(crashed) on the \(item.kind.rawValue) \(id)\(item.client.map { " from \($0)" } ?? "")",
            effect: effect, automaticAction: "keeps it in quarantine on all nodes, and continues with other mail",
            remedy: [.step("inspect it", run: "baton quarantine show \(id)"), "then release or cancel it"])
    }
}
