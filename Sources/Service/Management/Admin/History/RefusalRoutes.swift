internal import ClusterHistory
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

    func refusals(in answer: ReportAnswer, _ parameters: Query<ReportParameter>) async -> RefusedMailAnswer {
        // Omit refusals if the report cannot cover them: they have no provider, upstream or tag, and are counted by the hour.
        guard answer.by != "minute",
            [ReportParameter.provider, .upstream, .tag].allSatisfy({ parameters[$0] == nil }),
            let since = WallTime(rfc3339: answer.since), let until = WallTime(rfc3339: answer.until)
        else { return RefusedMailAnswer([]) }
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
            return RefusedMailAnswer([], warnings: ["refused mail is missing: \(error)"])
        }
        return RefusedMailAnswer(totals.values.sorted { ($1.count, $0.userOrClient) < ($0.count, $1.userOrClient) })
    }
}
