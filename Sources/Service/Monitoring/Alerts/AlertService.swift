internal import Cluster
internal import ClusterStatus
internal import Configuration
internal import EventStore
internal import MailEvents
package import NodeServices
internal import Platform
internal import Primitives
internal import Submission

/// `GET /api/v1/alerts`. The keys are stable.
package struct AlertChannelsAnswer: Codable, Sendable {
    package struct Channel: Codable, Sendable {
        package var name, format, target, severity, by, at: String
    }

    package var channels: [Channel]
}

package struct AddedAlertChannelAnswer: Codable, Sendable {
    package var text: String
    /// The signing secret. Nil unless the format is `json`, the only one that is signed.
    package var secret: String?
}

package struct AlertService: Service {
    /// The limit on the number of channels, and on the mail addresses per channel.
    private static let maximumChannelsOrRecipients = 10

    package let services: NodeServices
    package let caller: Caller

    package init(_ services: NodeServices, for caller: Caller) { (self.services, self.caller) = (services, caller) }

    package func listChannels() async -> AlertChannelsAnswer {
        let channels = await services.recordValues(AlertChannel.self).sorted { $0.recordName < $1.recordName }
        return AlertChannelsAnswer(
            channels: channels.map {
                .init(
                    name: $0.recordName, format: $0.format.rawValue, target: $0.displayDestination,
                    severity: $0.onlyDegraded ? "degraded" : "warning", by: $0.endpoint.by,
                    at: WallTime(milliseconds: $0.endpoint.created).rfc3339)
            })
    }

    package func add(_ request: AddAlertChannelRequest) async throws(ServiceError) -> AddedAlertChannelAnswer {
        let (status, all) = await (services.state.status(), services.recordValues(AlertChannel.self))
        let old = all.first { $0.recordName == request.name }
        var channel = try AlertService.channel(request, replacing: old, by: caller.name, at: status.time)
        let name = channel.recordName
        if var old {
            guard EnsureMode.isRequested else {
                throw ServiceError(
                    "an alert channel named \(name) already exists; to change it, add --ensure", .conflict)
            }
            if old.format == channel.format { channel.endpoint.secret = old.endpoint.secret }
            let new = channel.endpoint
            (old.endpoint.id, old.endpoint.by, old.endpoint.created) = (new.id, new.by, new.created)
            if old == channel { return AddedAlertChannelAnswer(text: "\(name) already has these settings") }
        }
        guard old != nil || all.count < AlertService.maximumChannelsOrRecipients else {
            throw ServiceError("the limit of \(all.count) alert channels is reached; remove one first", .conflict)
        }
        try EnsureMode.endIfDryRun()
        // A changed channel gets a new id, so that the unresolved alerts are sent to its new target.
        let writes = [channel.recordWrite] + (old.map { [OpenAlerts(recordName: $0.endpoint.id).removalWrite] } ?? [])
        try await auditAndRequireMajority(
            services.records.write(writes), as: .init("\(name): \(channel.displayDestination)"))
        let caveat = "mail needs a majority, disk space and a working upstream, so add a channel with --url too; "
        return AddedAlertChannelAnswer(
            text:
                "\(name) is added; \(channel.format == .mail ? caveat : "")try it: baton alert test \(name.shellQuoted)",
            secret: channel.format == .json && old?.format != .json ? channel.endpoint.secret.revealed : nil)
    }

    package func remove(_ name: String) async throws(ServiceError) -> DoneAnswer {
        let channel = try await channel(named: name)
        try EnsureMode.endIfDryRun()
        let writes = [channel.removalWrite, OpenAlerts(recordName: channel.endpoint.id).removalWrite]
        try await auditAndRequireMajority(services.records.write(writes), as: .init(name))
        return DoneAnswer(text: "the alert channel \(name) is removed")
    }

    package func sendTestAlert(_ name: String) async throws(ServiceError) -> DoneAnswer {
        let channel = try await channel(named: name)
        let sample = Alert(
            key: .init(name: "test", subject: name, severity: "warning"),
            summary: "\(caller.name) is testing this channel",
            started: await services.state.time().milliseconds)
        let error = await channel.send(channel.format == .heartbeat ? [] : [sample], services)
        await audit(.init(name))
        if let error { return DoneAnswer(done: false, text: "\(name) did not accept a test: \(error)") }
        return DoneAnswer(
            text: channel.format == .mail
                ? "a test is queued for \(channel.displayDestination)" : "\(name) accepted a test")
    }

    private func channel(named name: String) async throws(ServiceError) -> AlertChannel {
        guard let channel = await services.recordValues(AlertChannel.self).first(where: { $0.recordName == name })
        else {
            throw ServiceError("no alert channel is named \(name); see baton alert list", .notFound)
        }
        return channel
    }

    private static func channel(
        _ request: AddAlertChannelRequest, replacing old: AlertChannel?, by: String, at now: WallTime
    ) throws(ServiceError)
        -> AlertChannel
    {
        var endpoint = Webhook(name: request.name ?? "", id: hexadecimal(randomBytes(8)), by: by, at: now)
        endpoint.url = Sensitive(request.url ?? "")
        endpoint.allowsPrivate = request.allowPrivate
        let (word, from, to) = (request.format, request.from, request.to)
        let severity = request.severity ?? "warning"
        if let problem = UsersFile.problem(of: endpoint.name) { throw ServiceError("name: \(problem)") }
        guard !endpoint.name.contains(bytes: "/") else { throw ServiceError("name: cannot contain a slash") }
        guard let format = AlertChannel.Format(rawValue: word ?? (to.isEmpty ? "json" : "mail")) else {
            let names = AlertChannel.Format.allCases.map(\.rawValue).joined(separator: ", ")
            throw ServiceError("format: expected one of \(names), got \(word ?? "")")
        }
        guard ["warning", "degraded"].contains(severity) else {
            throw ServiceError("severity: expected warning or degraded, got \(severity)")
        }
        if format == .mail {
            guard let from, endpoint.url.revealed.isEmpty, (1...maximumChannelsOrRecipients).contains(to.count) else {
                throw ServiceError("mail needs from, 1 to \(maximumChannelsOrRecipients) addresses in to, and no url")
            }
            for (field, address) in [("from", from)] + to.map({ ("to", $0) }) {
                guard try Parse.mailbox(address, field).lowercased() == address.lowercased(),
                    address.allSatisfy(\.isASCII)
                else { throw ServiceError("\(field): expected a plain ASCII address, got \(address)") }
            }
        } else {
            guard from == nil, to.isEmpty else {
                throw ServiceError("from and to are valid only for mail, without url")
            }
            if let problem = endpoint.urlProblem(replacing: old?.endpoint.url) { throw ServiceError("url: \(problem)") }
        }
        if format == .alertmanager, !endpoint.url.revealed.contains(bytes: "/api/v2/alerts") {
            throw ServiceError(
                "url: expected Alertmanager's API, such as http://alertmanager.example.com:9093/api/v2/alerts")
        }
        if format == .json { endpoint.secret = endpoint.newSecret(randomBytes(32)) }
        return AlertChannel(
            endpoint: endpoint, format: format, from: from ?? "", to: to, onlyDegraded: severity == "degraded")
    }
}
