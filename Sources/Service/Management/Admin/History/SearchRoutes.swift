internal import ClusterHistory
internal import MailHistory
internal import NodeServices
internal import Primitives
internal import QueueControl
internal import SMTP
internal import Submission

/// Searches accepted and refused mail. Refusals are replicated to every node, so they are read locally.
extension AdminAPI {
    private static let refusedMailSearchParameters: Set<MailParameter> = [
        .text, .to, .from, .addressPart, .user, .reply, .since, .until, .olderThan, .before, .limit,
    ]

    func findMail(_ request: RoutedRequest, _ parameters: Query<MailParameter>) async throws(ServiceError)
        -> WithRefusals<MailSearchAnswer>
    {
        if let ids = parameters[.ids], hasLocalScope(request) {
            let rows = try await services.history?.find(named: (parameters[.rows] ?? ids).split(bytes: ","))
            return WithRefusals(MailSearchAnswer(mail: rows ?? []))
        }
        if isPeer {
            return try await WithRefusals(
                history(request).findMail(mailQuery(request, parameters), parameters: parameters))
        }
        var parameters = parameters
        let isOnlyRefused = parameters[.state] == "refused" && !hasLocalScope(request)
        if isOnlyRefused { parameters[.state] = nil }
        let query = try await mailQuery(request, parameters)
        _ = try services.requireHistory()
        if !hasLocalScope(request) {
            // Older nodes can search their history by all other conditions.
            var newer = MailFilter()
            newer.list = parameters[.list]
            newer.broadcast = parameters[.broadcast]
            try await services.requireSupport(of: newer)
            if query.isDelayed { try await services.requireSupport(for: "select by the state delayed") }
            if query.before != nil, !isOnlyRefused { try await services.requireSupport(for: "continue a search") }
        }
        let found = try await search(request, parameters, limit: query.limit, isOnlyRefused: isOnlyRefused)
        guard !hasLocalScope(request) else { return found }
        let (answer, refused) = (found.accepted, found.refusals.refused ?? [])
        var warnings = found.refusals.warnings ?? []
        if isOnlyRefused,
            let other = try parameters.validated().first(where: { !Self.refusedMailSearchParameters.contains($0.name) })
        {
            warnings.append("refused mail cannot be searched by \(other.name)")
        }
        if answer.mail.isEmpty, refused.isEmpty { warnings += await reasonsForNoMatch(to: query, since: answer.since) }
        return WithRefusals(
            answer, RefusedMailAnswer(refused, warnings: warnings, hasMore: found.refusals.moreRefused == true))
    }

    /// Runs the stages of the `SearchPlan` until one finds mail.
    private func search(_ request: RoutedRequest, _ parameters: Query<MailParameter>, limit: Int, isOnlyRefused: Bool)
        async throws(ServiceError) -> WithRefusals<MailSearchAnswer>
    {
        let hasSubjects = services.process.currentConfiguration.history.hasSubjects
        var history = history(request)
        var accepted = MailSearchAnswer(mail: [])
        var refusals = RefusedMailAnswer([])
        for stage in try SearchPlan.stages(for: parameters, hasSubjects: hasSubjects) {
            var refusalQueries: [MailQuery] = []
            for search in stage {
                let query = try await mailQuery(request, search)
                if try Self.refusedMailSearchParameters.isSuperset(of: search.validated().map(\.name)) {
                    refusalQueries.append(query)
                }
                guard !isOnlyRefused else { continue }
                accepted.add(try await history.findMail(query, parameters: search))
                history.unresponsiveNodes = accepted.silent
            }
            // Refusals come with the first page of accepted mail, and have pages of their own.
            if !hasLocalScope(request), isOnlyRefused || parameters[.before] == nil {
                let page = await refusedMail(matchingAny: refusalQueries)
                refusals = page.answer
                if isOnlyRefused { accepted.next = page.next?.description }
            }
            guard accepted.mail.isEmpty, accepted.next == nil, refusals.refused == nil else { break }
        }
        accepted.cut(to: limit)
        return WithRefusals(accepted, refusals)
    }

    /// - Parameter queries: Searches with the same period and limit.
    private func refusedMail(matchingAny queries: [MailQuery]) async -> (answer: RefusedMailAnswer, next: MailCursor?) {
        guard let first = queries.first else { return (RefusedMailAnswer([]), nil) }
        var page = RefusalPage(before: first.before, limit: first.limit)
        var warnings: [String] = []
        do throws(ServiceError) {
            try await SenderActivityLog(services).scanRefusals(.rows, since: first.since, until: first.until) { mail in
                page.add(mail, isMatch: queries.contains { $0.matches(mail) })
                return !page.isFull
            }
        } catch {
            warnings.append("refused mail is missing: \(error)")
        }
        return page.finish(warnings: warnings)
    }

    /// Notes that explain why this search cannot match anything.
    private func reasonsForNoMatch(to query: MailQuery, since start: String?) async -> [String] {
        let configuration = services.process.currentConfiguration
        var warnings: [String] = []
        if let subject = query.subject {
            if !configuration.history.hasSubjects {
                warnings.append(
                    "subjects are not recorded; to record those of future mail, set history.subjects to true")
            } else if !subject.contains(where: { $0.isLetter || $0.isNumber }) {
                warnings.append("subjects are searched by words, and the search has none")
            }
        }
        if query.since > query.until { warnings.append("since is later than until") }
        if let start = start.flatMap({ WallTime(rfc3339: $0) }), query.until < start {
            warnings.append("the period ends before the history begins (history.retention)")
        }
        if let name = query.upstream, !configuration.upstreams.contains(where: { $0.name == name }) {
            warnings.append("no upstream is named \(name); see baton upstreams list")
        }
        if let name = query.user, !name.isEmpty, IPAddress(client: name) == nil,
            let warning = await unknownSenderWarning(name)
        {
            warnings.append(warning)
        }
        return warnings
    }
}

extension MailQuery {
    fileprivate func matches(_ mail: RefusedMail) -> Bool {
        func matches(_ pattern: String?, _ address: String?) -> Bool {
            guard let pattern = pattern?.lowercased() else { return true }
            guard let address = address?.lowercased() else { return false }
            guard pattern.contains(bytes: "@") else {
                return pattern == "<>" ? address.isEmpty : address.contains(bytes: pattern)
            }
            if pattern.hasSuffix("@") { return address.hasPrefix(bytes: pattern) }
            let (wanted, found) = (canonicalAddress(pattern), canonicalAddress(address))
            return wanted.hasPrefix(bytes: "@") ? found.hasSuffix(wanted) : found == wanted
        }
        guard let time = WallTime(rfc3339: mail.at), since <= time, time <= until,
            user ?? mail.userOrClient == mail.userOrClient
        else {
            return false
        }
        if let part = addressSubstring?.lowercased(),
            ![mail.recipient, mail.sender].contains(where: { $0?.lowercased().contains(bytes: part) == true })
        {
            return false
        }
        return matches(to, mail.recipient) && matches(from, mail.sender)
            && reply.map { "\(mail.code) \(mail.reply)".lowercased().contains(bytes: $0.lowercased()) } != false
    }
}
