internal import Accounts
internal import History
internal import NodeServices
internal import Primitives
internal import Submission

/// Adds refused mail to reports. Refusals are replicated to every node, so they are read locally.
extension AdminAPI {
    /// A warning that no key or user has this name; nil if one does.
    func unknownSenderWarning(_ name: String) async -> String? {
        guard !services.process.sendingKeys.has(name: name),
            services.process.currentConfiguration.smtp.users[name] == nil,
            await !services.recordValues(StoredUser.self).contains(where: { $0.name == name })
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
            try await SenderActivityLog(services).scanRefusals(.totals, since: since, until: until + .milliseconds(-1))
            { total in
                guard parameters[.user] ?? total.userOrClient == total.userOrClient else { return true }
                var latest = totals[total.userOrClient].flatMap { $0.at > total.at ? $0 : nil } ?? total
                latest.count = total.count &+ (totals[total.userOrClient]?.count ?? 0)
                totals[total.userOrClient] = latest
                return true
            }
        } catch {
            return WithRefusals(answer, RefusedMailAnswer([], warnings: ["refused mail is missing: \(error)"]))
        }
        return WithRefusals(
            answer,
            RefusedMailAnswer(totals.values.sorted { ($1.count, $0.userOrClient) < ($0.count, $1.userOrClient) }))
    }
}
