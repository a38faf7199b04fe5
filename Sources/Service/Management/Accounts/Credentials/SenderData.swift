internal import Campaigns
internal import Configuration
internal import EventAPI
internal import MailHistory
internal import Node
internal import NodeServices
internal import Primitives
internal import QueueControl
internal import Relay
internal import Submission

/// The response to removing a key or a user.
package struct RemovedCredential: Codable, Sendable {
    package var done = true
    package var text: String
    var silent: [String] = []
    var queued = 0, held = 0
    /// The ids of the unfinished broadcasts.
    var broadcasts: [String] = []
}

/// Mail and data are stored under the name of a key or user, so they remain after that credential is removed.
extension CredentialService {
    private var campaignService: CampaignService { CampaignService(broadcastHost, for: caller) }

    /// Warns about existing mail and data that a new credential with this name inherits. The warning is only advisory, so
    /// unreadable sources are skipped.
    func inheritedDataWarnings(of name: String) async -> [String] {
        var (mail, removals, queued) = (MailQuery(), AuditLog.Query(), MailFilter())
        (mail.user, mail.limit, queued.user) = (name, 1, name)
        (removals.text, removals.since) = (name, await services.state.time() + .days(-30))
        let wasRemoved = try? await services.audit.find(removals).get().contains {
            $0.subject == name && ["key remove", "user remove"].contains($0.action)
        }
        let hasMail = (try? await services.history?.find(mail).get())?.rows.isEmpty == false
        var kinds = hasMail || wasRemoved == true ? ["message history", "events"] : []
        func add(_ kind: String, _ count: Int?) { if count ?? 0 > 0 { kinds.append(kind) } }
        add("queued mail", try? await QueueService(services, reach: .local).list(queued, ids: [], limit: 1).matched)
        add("unfinished broadcasts", try? await unfinishedBroadcasts(of: name).count)
        add("lists", try? await campaignService.lists(key: name).lists.count)
        add("templates", try? await TemplateService(services, for: caller).all().templates.count { $0.key == name })
        add(
            "unsubscribes",
            try? await UnsubscribeService(services, for: caller).page(user: name, after: nil, limit: 1).unsubscribes
                .count)
        add("webhooks", await services.state.eventServices().log.webhooks.count { $0.users.contains(name) })
        add("suspension", await services.state.status().rules.count { $0.subject == .user(name) })
        guard !kinds.isEmpty else { return [] }
        return [
            "\(name) inherits this name's \(kinds.joined(separator: ", ")); for a different application, remove it and choose another name"
        ]
    }

    /// Removes a credential, and reports its queued mail and unfinished broadcasts. `hold` also stops them.
    func remove(_ credential: some Credential, hold: Bool, saying text: String) async throws(ServiceError)
        -> RemovedCredential
    {
        let name = credential.name
        try await activateRecords([credential.removalWrite], as: name)
        var (answer, action) = (RemovedCredential(text: text), QueueActionRequest(verb: "hold"))
        (action.filter, action.dryRun, action.reason) = (.init(), !hold, "\(name) was removed")
        action.filter?.user = name
        action.discardsKeptMail = hold ? true : nil
        let selection = "--user \(name.shellQuoted)"
        let live = await services.otherNodes().filter(\.status.isAlive).map(\.name)
        do throws(ServiceError) {
            let result = try await QueueService(services, reach: .cluster).performAction(action, for: caller)
            (answer.queued, answer.silent) = (result.matched, result.silent)
            answer.held = ["done", "nothingToDo"].reduce(0) { $0 + result.outcomes[$1, default: 0] }
            // The replicas of a dead node's journals count its mail, provided that at least one replica responded.
            let hasCopies = result.silent.count < services.process.currentConfiguration.cluster.replicas
            let missing = result.silent.filter { !hasCopies || live.contains($0) }
            if answer.queued > answer.held || !missing.isEmpty {
                answer.done = !hold
                answer.text +=
                    (hold ? "; the hold is incomplete" : "; messages still queued: \(answer.queued)")
                    + "\(PeerAnswers.errorSuffix(silent: missing)); to keep its mail from being sent: baton queue hold \(selection)"
                    + (hold ? ", and baton queue cancel --state unconfirmed \(selection)" : "")
            } else if answer.held > 0 {
                answer.text +=
                    "; queued messages now held: \(answer.held) (baton queue cancel \(selection), or release)"
            }
            if let count = result.notResent { answer.text += "; sent messages that will not be resent: \(count)" }
            answer.broadcasts = credential is SendingKey ? try await unfinishedBroadcasts(of: name) : []
            for id in answer.broadcasts where hold {
                _ = try await campaignService.pauseBroadcast(id, defaultReason: "\(name) was removed")
            }
        } catch {
            throw ServiceError("\(text), but check its mail with baton queue list \(selection): \(error)", error.kind)
        }
        if !answer.broadcasts.isEmpty {
            answer.text +=
                "; broadcasts \(hold ? "now paused" : "that continue if the name is used again"): "
                + "\(AuditedChange.abbreviatedList(answer.broadcasts)) (baton broadcast cancel ID)"
        }
        return answer
    }

    private func unfinishedBroadcasts(of name: String) async throws(ServiceError) -> [String] {
        try await campaignService.broadcasts(key: name, before: nil, limit: RequestLimits.maximumPageSize).broadcasts
            .filter { [.scheduled, .sending, .paused].contains($0.state) }.compactMap(\.id)
    }
}
