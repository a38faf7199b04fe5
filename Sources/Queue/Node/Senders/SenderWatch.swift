internal import Primitives
internal import SMTP

/// Detects senders that endanger the upstream accounts (ops/docs/reference/reputation.md).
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
        var counts = SendTimeCohorts.Counts()
        /// In a report: those of the message; nil if they are unknown.
        var categories: MailCategories?
        /// In a bounce because the whole domain does not exist: its `Address.domainHash`.
        var nonexistentDomainHash: UInt64?
    }

    static let maximumSenders = 2048
    static let maximumFindings = 100
    private static let maximumDeadDomains = 1 << 15
    /// The seconds after a delivery during which a bounce or complaint about it is counted.
    private static let retentionSeconds = 7 * 86400

    private(set) var cohorts: [SenderScope: SendTimeCohorts] = [:]
    /// Each sender's recipients in the current hour.
    private(set) var recipientsThisHour: [SenderScope: Int] = [:]
    private(set) var findings: [SenderScope: Finding] = [:]
    /// The severe findings on which the node has yet to act.
    private var pendingSevereFindings: [(scope: SenderScope, reason: String)] = []
    private var loopDetector = MailLoopDetector()
    private var gossip = SenderGossip()
    private var names = CategoryNames()
    private var holds = SenderHolds()
    /// Hashes of a sender, a day, and a domain that does not exist.
    private var deadDomains: Set<UInt64> = []
    private var nextReview: Instant
    /// By sender: when each of its holds ended.
    private var holdReleaseTimes: [SenderScope: [SenderScope: WallTime]] = [:]
    /// Mail tried before this time is ignored: its counts may be incomplete, which would inflate bounce and complaint rates.
    private var countsCompleteSince: Instant
    private var hour = 0
    /// Tries that are not added to `cohorts` yet, by a hash of sender, journal and time.
    private var unflushedEntries: [UInt64: Entry] = [:]

    init(at now: Instant) { (countsCompleteSince, nextReview) = (now, now) }

    // MARK: Loops

    /// Begins the sketch of a streamed message, unless its header shows that it is not repeated.
    mutating func beginSketch(_ piece: [UInt8]) -> ContentSketch? {
        let sketch = ContentSketch(header: piece)
        return loopDetector.recordSighting(sketch.headerHash) ? sketch : nil
    }

    mutating func findRepetition(
        in submission: Submission, streamed: ContentSketch?, _ configuration: NodeConfiguration
    ) -> RepeatedContent? {
        RepeatedContent(submission, streamed: streamed, &loopDetector, configuration)
    }

    /// - Parameters:
    ///   - origin: A hash of the sender.
    ///   - sender: Nil if the sender is exempt. It is costly, and rarely needed.
    mutating func count(
        _ repetition: RepeatedContent, origin: UInt64, sender: () -> SenderScope?, nodes: Int, at now: Now
    ) {
        for (address, copy) in repetition.repeatRecipients {
            let key = copy ^ origin
            if !holdReleaseTimes.isEmpty, let scope = sender()?.narrowed(to: address, content: repetition.contentHash) {
                loopDetector.forget(
                    key,
                    before: now.monotonicSeconds - Double(
                        now.wall.milliseconds - lastReleaseTime(of: scope).milliseconds) / 1000
                )
            }
            guard
                let isLoop = loopDetector.add(
                    key, date: repetition.sendTimeSeconds, nodes: nodes, at: now.monotonicSeconds)
            else { continue }
            gossip.add(copy: key)
            guard isLoop, let sender = sender() else { continue }
            let scope =
                sender.narrowed(
                    to: repetition.repeatsForAllRecipients ? nil : address, content: repetition.contentHash)

            recordFinding(scope, "the same message is submitted again and again", isSevere: true, at: now)
        }
    }

    // MARK: Counting

    mutating func recordCategoryNames(_ categories: [MailCategories.Name]) {
        for name in categories { names.add(name) }
    }

    /// The fast path of each transaction. Returns false if the key is new; the caller then uses `count(_:key:at:)`.
    mutating func count(tried: Int, first: Int, key: UInt64) -> Bool {
        guard let index = unflushedEntries.index(forKey: key) else { return false }
        unflushedEntries.values[index].counts.add(SendTimeCohorts.Counts(tried: tried, firstTries: first))
        return true
    }

    mutating func count(_ entry: Entry, key: UInt64, at now: Now) {
        if unflushedEntries.count >= 256 { flush(at: now) }
        unflushedEntries[key] = entry
    }

    /// Counts a bounce or complaint, unless the operator has reviewed the sender's mail since the message was accepted.
    mutating func countBounceOrComplaint(_ entry: Entry, accepted: WallTime, at now: Now) {
        guard let scope = entry.scope,
            holdReleaseTimes[scope.wholeSenderScope]?.contains(where: {
                $1 >= accepted && ($0.contains(scope) || entry.mayBe(in: $0))
            })
                != true
        else { return }
        flush(at: now)
        guard !markDeadDomain(entry) else { return }
        add(entry, at: now)
        gossip.add(entry)
    }

    /// Records a bounce for a domain that does not exist, and returns whether one has been counted already.
    private mutating func markDeadDomain(_ entry: Entry) -> Bool {
        guard let domain = entry.nonexistentDomainHash, let scope = entry.scope else { return false }
        if deadDomains.count >= SenderWatch.maximumDeadDomains { deadDomains = [] }
        return !deadDomains.insert(domain ^ caseInsensitiveHash("\(entry.time / 86400) \(scope.key)".utf8)).inserted
    }

    /// The scope of a reported message: its broadcast, or else its sender. Without `journal`, the broadcast is found by `sentAt`.
    func scope(of sender: SenderScope, journal: JournalID?, sentAt: WallTime) -> SenderScope {
        guard journal == nil else {
            return cohorts[sender.narrowed(broadcast: journal)] == nil ? sender : sender.narrowed(broadcast: journal)
        }
        let running = cohorts.filter { $0.broadcast != nil && $0.user == sender.user && $1.covers(sentAt.unixSeconds) }
        return running.max { $0.value.tried < $1.value.tried }?.key ?? sender
    }

    /// The next value of this node's gossip record; nil if there is nothing new.
    mutating func takeGossipUpdate(incarnation: UInt64, nodes: Int, at now: Now) -> [UInt8]? {
        flush(at: now)
        return gossip.takeGossipUpdate(incarnation: incarnation, nodes: nodes, names: names)
    }

    private mutating func flush(at now: Now) {
        for (_, entry) in unflushedEntries.sorted(by: { ($0.value.time, $0.key) < ($1.value.time, $1.key) }) {
            add(entry, at: now)
            gossip.add(entry)
        }
        unflushedEntries.removeAll(keepingCapacity: true)
    }

    mutating func mergeGossip(_ value: [UInt8], from node: String, at now: Now) {
        let news = gossip.read(value, from: node)
        if news.hasGap { (countsCompleteSince, cohorts) = (now.instant, [:]) }
        flush(at: now)
        recordCategoryNames(news.categoryNames)
        for entry in news.entries where !markDeadDomain(entry) { add(entry, at: now) }
        for (key, count) in news.copyCountsByHash { loopDetector.addFromPeer(count, of: key, at: now.monotonicSeconds) }
    }

    private mutating func add(_ entry: Entry, at now: Now) {
        guard let scope = entry.scope, countedTimeRange(at: now).contains(entry.time),
            entry.time > lastReleaseTime(of: scope).unixSeconds
        else { return }
        if cohorts[scope] == nil, cohorts.count >= SenderWatch.maximumSenders {
            cohorts = cohorts.largerHalf(by: \.tried)
        }
        if recipientsThisHour.count >= SenderWatch.maximumSenders {
            recipientsThisHour = recipientsThisHour.largerHalf { $0 }
        }
        if entry.counts.firstTries > 0 {
            recipientsThisHour[scope.wholeSenderScope, default: 0] += entry.counts.firstTries
        }
        var counts = entry.counts
        // Reports on a list that is held already must not count against the sender's other mail.
        if scope.broadcast == nil, holds.scopes(of: scope).contains(where: entry.mayBe) {
            counts = SendTimeCohorts.Counts(tried: counts.tried, firstTries: counts.firstTries)
        }
        guard let index = cohorts[scope, default: SendTimeCohorts()].add(counts, of: entry.categories, at: entry.time)
        else {
            return
        }
        checkBounceAndComplaintRates(scope, after: counts, in: index, at: now)
    }

    /// Judges all of a sender's mail together, as providers do, so that changing tags hide nothing.
    private mutating func checkBounceAndComplaintRates(
        _ scope: SenderScope, after added: SendTimeCohorts.Counts, in index: Int, at now: Now
    ) {
        func check(
            _ measure: (SendTimeCohorts.Counts) -> Int, _ count: Int, _ rate: Double, _ words: String, isSevere: Bool
        )
            -> Bool
        {
            guard measure(added) > 0,
                let run = cohorts[scope]?.highRateSpan(around: index, count: count, rate: rate, of: measure)
            else {
                return false
            }
            recordFinding(
                responsibleScope(of: run, by: measure, in: scope), "\(run.count) of \(run.tried) recipients \(words)",
                isSevere: isSevere, at: now)
            return true
        }
        // Each narrow hold halves the count, so all of them together allow less than twice the first.
        let strikes = min(holds.recentCategoryHoldCount(of: scope, at: now.wall), SenderHolds.maximumCategoryHolds)
        // SES reviews an account at 5 % bounces, and may pause it at 10 % bounces or 0.5 % complaints.
        if check(\.bounced, 150 >> strikes, 0.08, "bounced as unknown", isSevere: true) { return }
        if check(\.complained, 25, 0.004, "reported it as spam", isSevere: true) { return }
        _ = check(\.bounced, 100, 0.05, "bounced as unknown", isSevere: false)
    }

    /// The part of the scope's mail that caused most of the run's reports.
    private func responsibleScope(
        of run: SendTimeCohorts.HighRateSpan, by measure: (SendTimeCohorts.Counts) -> Int, in scope: SenderScope
    )
        -> SenderScope
    {
        guard scope.broadcast == nil,
            let majority = cohorts[scope]?.majorityCategories(in: run, by: measure)
        else { return scope }
        var part = scope
        var tags: [String] = []
        for name in majority.keys.compactMap({ names[$0] }) {
            switch name {
            case .list(let list): part.list = list
            case .tag(let tag): tags.append(tag)
            }
        }
        guard part.list == nil else { return part }
        if !tags.isEmpty { part.tag = tags.sorted().joined(separator: ",") }
        if majority.isBulk { part.traffic = .bulk }
        return part
    }

    /// The range of try times, in Unix seconds, for which mail is counted. A later time can only come from a wrong clock.
    private func countedTimeRange(at now: Now) -> ClosedRange<Int> {
        let known = Int(max(0, (now.instant - countsCompleteSince).inSeconds.rounded(.up)))
        return now.wall.unixSeconds - min(known, SenderWatch.retentionSeconds)...now.wall.unixSeconds + 60
    }

    // MARK: Findings

    mutating func recordFinding(_ scope: SenderScope, _ reason: String, isSevere: Bool, at now: Now) {
        if isSevere { pendingSevereFindings.append((scope, reason)) }
        // Mail loops get only a tenth of `maximumFindings`, so that they cannot crowd out findings about whole senders.
        let limit = SenderWatch.maximumFindings / (scope.selectsLoopingMail ? 10 : 1)
        guard findings[scope].map({ isSevere || !$0.isSevere }) ?? (findings.count < limit) else { return }
        findings[scope] = Finding(reason: reason, isSevere: isSevere, until: now.instant + .hours(1))
    }

    /// The next hold that the findings call for.
    mutating func takeHold(at now: Now) -> (scope: SenderScope, reason: String)? {
        while let (scope, reason) = pendingSevereFindings.popLast() {
            guard !holds.contains(scope) else { continue }
            let wider = holds.widened(scope, at: now.wall)
            guard wider != scope else { return (scope, reason) }
            return (wider, "\(reason), and narrower holds have not stopped it")
        }
        return nil
    }

    /// Forgets the reports on mail whose hold has begun or ended.
    mutating func updateHolds(_ current: SenderHolds, at now: Now) {
        for scope in current.scopes.subtracting(holds.scopes) where scope.hasCategories && !scope.selectsLoopingMail {
            cohorts[scope.wholeSenderScope]?.discountReports(on: scope.categories)
            findings = findings.filter {
                $0.key.wholeSenderScope != scope.wholeSenderScope || $0.key.selectsLoopingMail
                    || $0.key.broadcast != nil
            }
        }
        for scope in holds.scopes.subtracting(current.scopes) {
            if holdReleaseTimes.count >= SenderWatch.maximumSenders {
                holdReleaseTimes = holdReleaseTimes.largerHalf { $0.values.max()?.unixSeconds ?? 0 }
            }
            holdReleaseTimes[scope.wholeSenderScope, default: [:]][scope] = now.wall
            findings = findings.filter { !scope.contains($0.key) }
            for known in cohorts.keys.filter(scope.contains) { cohorts[known] = SendTimeCohorts() }
        }
        holds = current
    }

    private func lastReleaseTime(of scope: SenderScope) -> WallTime {
        holdReleaseTimes[scope.wholeSenderScope]?.lazy.filter { $0.key.contains(scope) }.map(\.value).max() ?? .epoch
    }

    /// True every ten seconds.
    mutating func beginReview(at now: Instant) -> Bool {
        guard now >= nextReview else { return false }
        nextReview = now + .seconds(10)
        return true
    }

    /// Drops outdated findings and counts. If an hour has just ended, returns each sender's recipient count for that hour.
    mutating func expire(at now: Now) -> [SenderScope: Int] {
        findings = findings.filter { $0.value.until > now.instant }
        guard hour != now.wall.unixSeconds / 3600 else { return [:] }
        hour = now.wall.unixSeconds / 3600
        let times = countedTimeRange(at: now)
        for index in cohorts.values.indices { cohorts.values[index].keep(times) }
        cohorts = cohorts.filter { !$0.value.all.isEmpty }
        holdReleaseTimes = holdReleaseTimes.mapValues { $0.filter { times.contains($0.value.unixSeconds) } }.filter {
            !$0.value.isEmpty
        }
        defer { recipientsThisHour = [:] }
        return recipientsThisHour
    }
}

extension WallTime {
    var unixSeconds: Int { Int(milliseconds / 1000) }
}

extension Now {
    fileprivate var monotonicSeconds: Double { Double(instant.nanoseconds) / 1e9 }
}

extension SenderWatch.Entry {
    /// Whether the reported message may be of the list, the tags or the bulk mail that this scope of its sender selects.
    fileprivate func mayBe(in scope: SenderScope) -> Bool {
        scope.hasCategories && !scope.selectsLoopingMail && categories.map(scope.categories.isSubset) != false
    }
}
