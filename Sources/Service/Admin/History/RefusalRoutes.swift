internal import Accounts
internal import History
internal import MailHistory
internal import NodeServices
internal import Primitives
internal import SMTP
internal import Submission

/// Adds refused mail to searches and reports. Refusals are replicated to every node, so they are read locally.
extension AdminAPI {
    func findWithRefusals(_ request: RoutedRequest, _ parameters: Query<MailParameter>) async throws(ServiceError)
        -> WithRefusals<FindAnswer>
    {
        if isLocal(request) { return try await WithRefusals(findMail(request, parameters)) }
        var parameters = parameters
        let isOnlyRefused = parameters[.state] == "refused"
        if isOnlyRefused { parameters[.state] = nil }
        let query = try await mailQuery(request, parameters)
        _ = try services.requireHistory()
        let answer = isOnlyRefused ? FindAnswer(mail: []) : try await findMail(request, parameters)
        var (refused, notes) = ([RefusedMail](), [String]())
        if let other = try parameters.validated().first(where: {
            ![.to, .from, .user, .reply, .since, .until, .limit].contains($0.name)
        }) {
            if isOnlyRefused { notes.append("refused mail cannot be searched by \(other.name)") }
        } else {
            do throws(ServiceError) {
                try await SenderLog(services).scan(.rows, since: query.since, until: query.until) {
                    if query.matches($0) { refused.append($0) }
                    return refused.count < query.limit
                }
            } catch {
                notes.append("refused mail is missing: \(error)")
            }
        }
        if isOnlyRefused, services.storage.requestStore == nil {
            notes.append("refused mail is recorded from cluster version 3 on")
        }
        if query.isUncertain, await !services.process.isActive(version: 4) {
            notes.append("uncertain mail is recorded from cluster version 4 on; see baton queue list --uncertain")
        }
        if answer.mail.isEmpty, refused.isEmpty { notes += await obstacles(to: query, since: answer.since) }
        return WithRefusals(
            answer, RefusalAnswer(Array(refused.sorted { $0.at > $1.at }.prefix(query.limit)), notes: notes))
    }

    /// Notes that explain why this search cannot match anything.
    private func obstacles(to query: MailQuery, since start: String?) async -> [String] {
        let configuration = services.process.presentConfiguration
        var notes: [String] = []
        if let subject = query.subject {
            if !configuration.history.hasSubjects {
                notes.append("subjects are not recorded; to record those of future mail, set history.subjects to true")
            } else if !subject.contains(where: { $0.isLetter || $0.isNumber }) {
                notes.append("subjects are searched by words, and the search has none")
            }
        }
        if query.since > query.until { notes.append("since is later than until") }
        if let start = start.flatMap({ WallTime(rfc3339: $0) }), query.until < start {
            notes.append("the period ends before the history begins (history.retention)")
        }
        if let name = query.upstream, !configuration.upstreams.contains(where: { $0.name == name }) {
            notes.append("no upstream is named \(name); see baton upstreams list")
        }
        if let name = query.user, !name.isEmpty, IPAddress(client: name) == nil, let note = await unknownSender(name) {
            notes.append(note)
        }
        return notes
    }

    /// A warning that no key or user has this name; nil if one does.
    func unknownSender(_ name: String) async -> String? {
        guard !services.process.keys.has(name: name), services.process.presentConfiguration.smtp.users[name] == nil,
            await !services.stored(StoredUser.self).contains(where: { $0.name == name })
        else { return nil }
        return "no key or user is named \(name); see baton key list and baton user list"
    }

    func reportWithRefusals(_ request: RoutedRequest, _ parameters: Query<ReportParameter>) async throws(ServiceError)
        -> WithRefusals<ReportAnswer>
    {
        let answer = try await report(request, parameters)
        // Omit refusals if the report cannot cover them: they have no provider, upstream or tag, and are counted by the hour.
        guard !isPeer, answer.by != "minute",
            [ReportParameter.provider, .upstream, .tag].allSatisfy({ parameters[$0] == nil }),
            let since = WallTime(rfc3339: answer.since), let until = WallTime(rfc3339: answer.until)
        else { return WithRefusals(answer) }
        var totals: [String: RefusedMail] = [:]
        do throws(ServiceError) {
            try await SenderLog(services).scan(.totals, since: since, until: until + .milliseconds(-1)) { total in
                guard parameters[.user] ?? total.name == total.name else { return true }
                var latest = totals[total.name].flatMap { $0.at > total.at ? $0 : nil } ?? total
                latest.count = total.count &+ (totals[total.name]?.count ?? 0)
                totals[total.name] = latest
                return true
            }
        } catch {
            return WithRefusals(answer, RefusalAnswer([], notes: ["refused mail is missing: \(error)"]))
        }
        return WithRefusals(answer, RefusalAnswer(totals.values.sorted { ($1.count, $0.name) < ($0.count, $1.name) }))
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
            let (wanted, found) = (canonicalAddress(pattern), canonicalAddress(address))
            return wanted.hasPrefix(bytes: "@") ? found.hasSuffix(wanted) : found == wanted
        }
        guard let time = WallTime(rfc3339: mail.at), since <= time, time <= until, user ?? mail.name == mail.name else {
            return false
        }
        return matches(to, mail.recipient) && matches(from, mail.sender)
            && reply.map { "\(mail.code) \(mail.reply)".lowercased().contains(bytes: $0.lowercased()) } != false
    }
}
