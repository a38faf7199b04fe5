internal import Primitives

/// Detects senders that endanger the upstream accounts (ops/docs/reputation.md).
///
/// Each node gossips what it has counted, and adds its peers' counts to its own. So every node has the cluster's totals, and
/// keeps them when a peer dies.
struct SenderWatch: Sendable {
    struct Finding: Sendable {
        var reason: String
        /// Whether the finding is severe enough to hold the sender's mail under the policy `hold`.
        var isSevere = false
        /// When the warning expires, unless the problem is detected again.
        var until: Instant
    }

    /// Counts for mail that was tried in one second of Unix time.
    struct Entry: Sendable {
        let scope: SenderScope?
        let time: Int
        var counts = Cohorts.Counts()
    }

    static let maximumSenders = 2048
    static let maximumFindings = 100
    /// The seconds after a delivery during which a bounce or complaint about it is counted.
    private static let memory = 7 * 86400

    private(set) var cohorts: [SenderScope: Cohorts] = [:]
    /// Each sender's recipients in the current hour.
    private(set) var volumes: [SenderScope: Int] = [:]
    private(set) var findings: [SenderScope: Finding] = [:]
    /// The severe findings on which the node has yet to act.
    var urgent: [(scope: SenderScope, reason: String)] = []
    var copies = CopyCounter()
    var gossip = SenderGossip()
    var nextReview: Instant
    private var releases: [SenderScope: WallTime] = [:]
    /// Mail tried before this time is ignored: its counts may be incomplete, which would inflate bounce and complaint rates.
    private var completeSince: Instant
    private var hour = 0
    /// Tries that are not added to `cohorts` yet, by a hash of sender, journal and time.
    private var recent: [UInt64: Entry] = [:]

    init(at now: Instant) { (completeSince, nextReview) = (now, now) }

    // MARK: Counting

    /// The fast path of each transaction. Returns false if the key is new; the caller then uses `count(_:key:at:)`.
    mutating func count(tried: Int, first: Int, key: UInt64) -> Bool {
        recent[key]?.counts.add(Cohorts.Counts(tried: tried, first: first)) != nil
    }

    mutating func count(_ entry: Entry, key: UInt64, at now: Now) {
        if recent.count >= 256 { flush(at: now) }
        recent[key] = entry
    }

    /// Counts a bounce or complaint, unless the operator has reviewed the sender's mail since the message was accepted.
    mutating func report(_ entry: Entry, accepted: WallTime, at now: Now) {
        guard let scope = entry.scope, accepted > release(of: scope) else { return }
        flush(at: now)
        add(entry, at: now)
        gossip.add(entry)
    }

    /// The scope of a reported message: its broadcast, or else its sender. Without `journal`, the broadcast is found by `sentAt`.
    func scope(of sender: SenderScope, journal: JournalID?, sentAt: WallTime) -> SenderScope {
        guard journal == nil else {
            return cohorts[sender.part(broadcast: journal)] == nil ? sender : sender.part(broadcast: journal)
        }
        let running = cohorts.filter { $0.broadcast != nil && $0.user == sender.user && $1.covers(sentAt.unixSeconds) }
        return running.max { $0.value.tried < $1.value.tried }?.key ?? sender
    }

    /// - Parameter scope: The sender's mail to the recipient of this copy.
    mutating func count(copy content: UInt64, date: Int32?, _ scope: SenderScope, nodes: Int, at now: Now) {
        let key = nameKey("\(content) \(scope.words)".utf8)
        copies.forget(key, before: now.seconds - Double(now.wall.milliseconds - release(of: scope).milliseconds) / 1000)
        guard let isLoop = copies.add(key, date: date, nodes: nodes, at: now.seconds) else { return }
        gossip.add(copy: key)
        if isLoop { find(scope, "the same message is submitted again and again", isSevere: true, at: now) }
    }

    mutating func flush(at now: Now) {
        for (_, entry) in recent.sorted(by: { ($0.value.time, $0.key) < ($1.value.time, $1.key) }) {
            add(entry, at: now)
            gossip.add(entry)
        }
        recent.removeAll(keepingCapacity: true)
    }

    mutating func absorb(_ value: [UInt8], from node: String, at now: Now) {
        let news = gossip.read(value, from: node)
        if news.hasGap { (completeSince, cohorts) = (now.instant, [:]) }
        flush(at: now)
        for entry in news.entries { add(entry, at: now) }
        for (key, count) in news.copies { copies.addFromPeer(count, of: key, at: now.seconds) }
    }

    private mutating func add(_ entry: Entry, at now: Now) {
        guard let scope = entry.scope, times(at: now).contains(entry.time), entry.time > release(of: scope).unixSeconds
        else { return }
        if cohorts[scope] == nil, cohorts.count >= SenderWatch.maximumSenders {
            cohorts = cohorts.largerHalf(by: \.tried)
        }
        if volumes.count >= SenderWatch.maximumSenders { volumes = volumes.largerHalf { $0 } }
        if entry.counts.first > 0 { volumes[scope.sender, default: 0] += entry.counts.first }
        guard let index = cohorts[scope, default: Cohorts()].add(entry.counts, at: entry.time) else { return }
        func run(_ count: Int, _ rate: Double, _ measure: (Cohorts.Counts) -> Int) -> String? {
            guard measure(entry.counts) > 0 else { return nil }
            return cohorts[scope]?.run(around: index, count: count, rate: rate, of: measure).map { "\($0) of \($1)" }
        }
        // SES reviews an account at 5 % bounces, and may pause it at 10 % bounces or 0.5 % complaints.
        if let share = run(150, 0.08, \.bounced) {
            find(scope, "\(share) recipients bounced as unknown", isSevere: true, at: now)
        } else if let share = run(25, 0.004, \.complained) {
            find(scope, "\(share) recipients reported it as spam", isSevere: true, at: now)
        } else if let share = run(100, 0.05, \.bounced) {
            find(scope, "\(share) recipients bounced as unknown", isSevere: false, at: now)
        }
    }

    /// The range of try times, in Unix seconds, for which mail is counted. A later time can only come from a wrong clock.
    private func times(at now: Now) -> ClosedRange<Int> {
        let known = Int(max(0, (now.instant - completeSince).inSeconds.rounded(.up)))
        return now.wall.unixSeconds - min(known, SenderWatch.memory)...now.wall.unixSeconds + 60
    }

    // MARK: Findings

    mutating func find(_ scope: SenderScope, _ reason: String, isSevere: Bool, at now: Now) {
        if isSevere { urgent.append((scope, reason)) }
        // Mail loops get only a tenth of `maximumFindings`, so that they cannot crowd out findings about whole senders.
        let limit = SenderWatch.maximumFindings / (scope.to == nil ? 1 : 10)
        guard findings[scope].map({ isSevere || !$0.isSevere }) ?? (findings.count < limit) else { return }
        findings[scope] = Finding(reason: reason, isSevere: isSevere, until: now.instant + .hours(1))
    }

    /// Forgets the counts of mail whose hold has ended.
    mutating func forgive(_ scope: SenderScope, at now: Now) {
        if releases.count >= SenderWatch.maximumSenders { releases = releases.largerHalf(by: \.unixSeconds) }
        releases[scope] = now.wall
        findings = findings.filter { !scope.contains($0.key) }
        for known in cohorts.keys.filter(scope.contains) { cohorts[known] = Cohorts() }
    }

    private func release(of scope: SenderScope) -> WallTime {
        releases.isEmpty ? .epoch : max(releases[scope] ?? .epoch, releases[scope.sender] ?? .epoch)
    }

    /// Drops outdated findings and counts. If an hour has just ended, returns each sender's recipient count for that hour.
    mutating func expire(at now: Now) -> [SenderScope: Int] {
        findings = findings.filter { $0.value.until > now.instant }
        guard hour != now.wall.unixSeconds / 3600 else { return [:] }
        hour = now.wall.unixSeconds / 3600
        let times = times(at: now)
        for index in cohorts.values.indices { cohorts.values[index].keep(times) }
        cohorts = cohorts.filter { !$0.value.all.isEmpty }
        releases = releases.filter { times.contains($0.value.unixSeconds) }
        defer { volumes = [:] }
        return volumes
    }
}

extension WallTime {
    var unixSeconds: Int { Int(milliseconds / 1000) }
}

extension Now {
    fileprivate var seconds: Double { Double(instant.nanoseconds) / 1e9 }
}

extension Dictionary {
    fileprivate func largerHalf(by size: (Value) -> Int) -> Self {
        let median = values.map(size).sorted()[count / 2]
        return filter { size($0.value) > median }
    }
}
