internal import Campaigns
internal import ClusterHistory
internal import HTTP
internal import MailHistory
internal import NodeServices
internal import Primitives
internal import QueueControl
internal import Routing

/// The routes that query the message history.
extension AdminAPI {
    private static let maximumGapFilledReportRows: Int64 = 10_000

    func mailQuery(_ request: RoutedRequest, _ parameters: Query<MailParameter>) async throws(ServiceError) -> MailQuery
    {
        let now = await services.state.time()
        let selection = try permittedFilter(request, parameters)
        var query = try mailQuery(selection, at: now)
        for (name, value) in try parameters.validated() {
            switch name {
            case .queueId:
                guard !value.isEmpty else {
                    throw ServiceError("queueId: expected the id from an upstream's reply, got nothing")
                }
                query.queueID = value
            case .reply: query.reply = value
            case .complained: query.isComplaint = value != "0" && value != "false"
            case .late:
                guard let duration = Duration(text: value) else {
                    throw ServiceError("late: expected a duration such as 1h, got \(value)")
                }
                query.minimumDelay = duration
            case .until: query.until = min(query.until, try parsePeriodBoundary(value, name.rawValue, now))
            case .id: query.ids = try Parse.idRange(value)
            case .before:
                guard let cursor = MailCursor(text: value) else {
                    throw ServiceError("before: expected the value of next in the previous page")
                }
                (query.before, query.until) = (cursor, min(query.until, cursor.id.time))
            case .addressPart: query.addressSubstring = value
            case .to, .from, .subject, .messageId, .user, .upstream, .tag, .list, .broadcast, .uncertain, .state,
                .since, .olderThan, .limit, .text:
                break
            case .ids, .rows: throw ServiceError("unknown parameter \(name)")
            }
        }
        query.limit = try request.limit(otherwise: 100)
        return query
    }

    /// The history does not record clients, so `MailParameter` lacks that condition.
    private func mailQuery(_ selection: MailFilter, at now: WallTime) throws(ServiceError) -> MailQuery {
        guard selection.subject?.utf8.count ?? 0 <= RequestLimits.maximumSubjectFilterBytes else {
            throw ServiceError(
                "subject: longer than \(RequestLimits.maximumSubjectFilterBytes) bytes; give fewer words")
        }
        if selection.list == "" { throw ServiceError("list: expected a name, got nothing") }
        var query = MailQuery()
        (query.to, query.from, query.user, query.upstream) = (
            selection.to, selection.from, selection.user, selection.upstream
        )
        (query.subject, query.messageID, query.tag) = (selection.subject, selection.messageId, selection.tag)
        query.list = selection.list
        query.isUncertain = selection.uncertain ?? false
        if let text = selection.broadcast { query.broadcastTag = broadcastTag(of: try Parse.id(text, "broadcast")) }
        if let text = selection.since { query.since = try parsePeriodBoundary(text, "since", now) }
        if let age = try selection.minimumAge() { query.until = now + (Duration.zero - age) }
        query.isDelayed = selection.state == "delayed"
        if let text = selection.state, !query.isDelayed {
            guard let state = MailRow.State(name: text) else {
                let names = MailRow.State.allCases.map(\.name).joined(separator: ", ")
                throw ServiceError("state: expected one of \(names), delayed, refused, got \(text)")
            }
            query.state = state
        }
        return query
    }

    func report(_ request: RoutedRequest, _ parameters: Query<ReportParameter>) async throws(ServiceError)
        -> HTTPResponse
    {
        var query = try await reportQuery(parameters)
        let history = history(request)
        query.links = hasOperateRole(request) ? .whole : .origins
        let limit = parameters[.limit] == nil ? nil : try request.limit(otherwise: 1)
        let publish: @Sendable (Double?) -> Void = { [running = subsystems.runningReports] fraction in
            if let token = parameters[.progress] { running.record(fraction, for: token) }
        }
        defer { publish(nil) }
        var report = try await history.report(
            query, compares: parameters[.compare] != nil, limit: limit, progress: publish)
        // The current hour is counted only as far as it has passed.
        report.summary.until = await min(query.until, services.state.time() + .milliseconds(1)).rfc3339
        return try await history.response(for: report, refusals(in: report.summary, parameters))
    }

    func reportPage(_ request: RoutedRequest, _ parameters: Query<ReportParameter>) async throws(ServiceError)
        -> ReportPage
    {
        let start = parameters[.day].flatMap { Int($0) }.map {
            ReportScan.Position(day: $0, key: parameters[.key].flatMap { Int64($0) } ?? .min)
        }
        return try await history(request).reportPage(reportQuery(parameters), from: start)
    }

    private func reportQuery(_ parameters: Query<ReportParameter>) async throws(ServiceError) -> ReportQuery {
        let now = await services.state.time()
        var query = ReportQuery(since: now + .days(-30), until: now)
        for (name, value) in try parameters.validated() {
            switch name {
            case .by:
                guard let by = ReportQuery.Grouping(rawValue: value) else {
                    let names = ReportQuery.Grouping.allCases.map(\.rawValue).joined(separator: ", ")
                    throw ServiceError("by: expected one of \(names), got \(value)")
                }
                query.by = by
            case .since: query.since = try parsePeriodBoundary(value, name.rawValue, now)
            case .until: query.until = try parsePeriodBoundary(value, name.rawValue, now)
            case .provider: query.provider = try AdminAPI.parseMailboxProvider(value)
            case .upstream: query.upstream = value
            case .user: query.user = value
            case .tag: query.tag = value
            case .fill: query.includesEmptyIntervals = value != "0" && value != "false"
            case .links where isPeer: query.links = ReportQuery.LinkDetail(rawValue: value)
            case .nodes: query.nodes = value.split(separator: ",").map(String.init)
            case .counters:
                for pair in value.split(separator: ",") {
                    let parts = pair.split(separator: "=").map(String.init)
                    if parts.count == 2 { query.countingNodeBySegment[parts[0]] = parts[1] }
                }
            case .compare, .limit, .progress: break
            case .day where isPeer, .key where isPeer: break
            case .links, .day, .key: throw ServiceError("unknown parameter \(name)")
            }
        }
        if parameters[.since] == nil, query.since >= query.until { query.since = query.until + .days(-30) }
        if parameters[.since] == nil, query.by == .minute { query.since = query.until + .hours(-1) }
        if parameters[.since] == nil, query.by == .month {
            let month = (query.until + .days(-365)).rfc3339.prefix(7)
            query.since = WallTime(rfc3339: "\(month)-01T00:00:00.000Z") ?? query.since
        }
        guard query.since < query.until else { throw ServiceError("since: must be earlier than until") }
        // Extend the period to whole hours, because totals are stored by the hour.
        let unit = query.by.resolutionMilliseconds
        query.since = WallTime(milliseconds: query.since.milliseconds / unit * unit)
        let length = query.until.milliseconds - query.since.milliseconds
        query.until = query.until.roundedUp(toMilliseconds: unit)
        guard query.by != .minute || length < Duration.hours(24).milliseconds + unit else {
            throw ServiceError("since: a report by minute covers at most 24 hours; give a later start, such as 1h")
        }
        guard query.includesEmptyIntervals else { return query }
        guard let interval = query.by.interval else { throw ServiceError("fill: needs by=minute, hour, day or month") }
        guard length / interval.milliseconds < AdminAPI.maximumGapFilledReportRows else {
            throw ServiceError(
                "fill: more than \(AdminAPI.maximumGapFilledReportRows) rows; shorten the period, or use a longer interval"
            )
        }
        return query
    }

    /// Parses `since` or `until`. A period ends now at the latest, but a peer may give any time, because clocks differ.
    func parsePeriodBoundary(_ text: String, _ name: String, _ now: WallTime) throws(ServiceError) -> WallTime {
        if isPeer, let time = WallTime(rfc3339: text) { return time }
        return try name == "until" ? Parse.periodEnd(text, now) : Parse.pastTime(text, name, now)
    }

    /// The provider under which the history counts mail to this provider or domain.
    private static func parseMailboxProvider(_ text: String) throws(ServiceError) -> String {
        let name = (text.split(atLast: "@")?.after ?? text).lowercased()
        guard let provider = Providers.builtIn.name(for: name) else {
            throw ServiceError(
                "provider: expected a mailbox provider such as google or other, or a provider's domain such as gmail.com, "
                    + "got \(text.isEmpty ? "nothing" : text); for other domains use baton report --by domain")
        }
        return provider
    }
}

extension Query {
    func time(_ name: Name) -> WallTime? { self[name].flatMap { WallTime(rfc3339: $0) } }
}
