package import Primitives

/// Which mail a report counts, and what it groups by.
package struct ReportQuery: Hashable, Sendable {
    package enum Grouping: String, Hashable, Sendable, CaseIterable {
        case provider, upstream, domain, sender, user, node, month, day, hour, minute, cause, tag

        /// Totals are stored by the hour, without domains, senders and tags, so these groupings count the messages' rows.
        package var needsRowScan: Bool { [.domain, .sender, .minute, .tag].contains(self) }

        /// The milliseconds to which a report's period is rounded.
        package var resolutionMilliseconds: Int64 { self == .minute ? 60_000 : 3_600_000 }

        /// For a time grouping, the length of its shortest interval.
        package var interval: Duration? {
            switch self {
            case .month: .days(28)
            case .day: .days(1)
            case .hour: .hours(1)
            case .minute: .minutes(1)
            default: nil
            }
        }

        /// For a time grouping, the key of the interval that contains this time.
        func key(at time: WallTime) -> String {
            switch self {
            case .month: String(time.rfc3339.prefix(7))
            case .day: String(time.rfc3339.prefix(10))
            case .hour: "\(time.rfc3339.prefix(13)):00Z"
            default: "\(time.rfc3339.prefix(16))Z"
            }
        }
    }

    package enum LinkDetail: String, Hashable, Sendable {
        case whole
        /// Links are reduced to their origin, except in broadcasts.
        case origins
    }

    package var by = Grouping.provider
    package var since: WallTime
    package var until: WallTime
    package var provider: String?
    package var upstream: String?
    package var user: String?
    package var tag: String?
    /// Nil if the most clicked links are not wanted.
    package var links: LinkDetail?
    /// The upstreams that report deliveries.
    package var reportingUpstreams: Set<String> = []
    /// Whether intervals without mail get a row, too.
    package var includesEmptyIntervals = false
    /// The nodes that are queried. Each journal is counted by only one of them: the journal's first replica that is in this list.
    package var nodes: [String] = []
    /// Overrides the counting node of a segment (keyed as in `MailHistory.segmentPositions`) when another replica has read further.
    package var countingNodeBySegment: [String: String] = [:]

    package init(since: WallTime, until: WallTime) {
        self.since = since
        self.until = until
    }

    package var usesTags: Bool { by == .tag || tag != nil }
    package var needsRowScan: Bool { by.needsRowScan || usesTags }

    /// The keys of all intervals in the period; empty unless it is grouped by time.
    package var intervalKeys: Set<String> {
        guard let step = by.interval else { return [] }
        let times = Array(stride(from: since.milliseconds, to: until.milliseconds, by: Int(step.milliseconds)))
        return Set((times + [until.milliseconds - 1]).map { by.key(at: WallTime(milliseconds: $0)) })
    }

    /// The day number in a key of `countingNodeBySegment`, which has the form `DAY.JOURNAL`.
    package static func day(ofSegment key: String) -> Int { Int(key.prefix { $0 != "." }) ?? 0 }

    /// Splits the query at midnights, so that each part has at most `maximumCounters` counters, or those of a single day.
    package func split(maximumCounters: Int) -> [ReportQuery] {
        let days = RowKey.day(of: since)...RowKey.day(of: max(since, until + .milliseconds(-1)))
        let byDay = Dictionary(grouping: countingNodeBySegment) { ReportQuery.day(ofSegment: $0.key) }
        var parts: [ReportQuery] = []
        var part = self
        part.countingNodeBySegment = [:]
        for (day, added) in byDay.sorted(by: { $0.key < $1.key }) where days.contains(day) {
            if !part.countingNodeBySegment.isEmpty, part.countingNodeBySegment.count + added.count > maximumCounters {
                part.until = MailHistory.start(of: day)
                parts.append(part)
                (part.since, part.until, part.countingNodeBySegment) = (part.until, until, [:])
            }
            for (segment, node) in added { part.countingNodeBySegment[segment] = node }
        }
        return parts + [part]
    }
}

/// A report's totals by the requested grouping, and its rejections and deferrals by cause.
package struct ReportSums: Hashable, Sendable {
    package struct Clicks: Codable, Hashable, Sendable {
        package var recipientCount: Int
        package var clickCount: Int

        package init(recipientCount: Int, clickCount: Int) {
            (self.recipientCount, self.clickCount) = (recipientCount, clickCount)
        }
    }

    /// How many links one step of a `ReportScan` contributes to a report.
    package static let maximumLinks = 200

    package var groups = GroupSums()
    package var causes = GroupSums()
    package var links: [String: Clicks] = [:]
    /// The total of a report by tag, as one group. Its groups do not add up to that, because a message can have several tags.
    package var taggedTotal = GroupSums()

    package init() {}

    package mutating func add(_ clicks: Clicks, on link: String) {
        let known = links[link] ?? Clicks(recipientCount: 0, clickCount: 0)
        links[link] = Clicks(
            recipientCount: known.recipientCount &+ clicks.recipientCount,
            clickCount: known.clickCount &+ clicks.clickCount)
    }
}

extension ReportQuery {
    func includes(_ key: SumKey) -> Bool {
        if let provider, key.provider != provider { return false }
        // Acceptances have no upstream, because none was chosen yet, so this filter excludes them.
        if let upstream, key.upstream != upstream { return false }
        if let user, key.user != user { return false }
        return true
    }

    func groupName(_ key: SumKey, _ origin: String) -> String {
        switch by {
        case .provider: return key.provider
        case .upstream: return key.upstream
        case .user: return key.user
        case .cause: return key.cause
        case .node: return origin
        case .month, .day, .hour: return by.key(at: WallTime(milliseconds: Int64(key.hour) * 3_600_000))
        case .domain, .sender, .minute, .tag: return ""
        }
    }
}

extension WallTime {
    package func roundedUp(toMilliseconds unit: Int64) -> WallTime {
        WallTime(milliseconds: (milliseconds + unit - 1) / unit * unit)
    }
}
