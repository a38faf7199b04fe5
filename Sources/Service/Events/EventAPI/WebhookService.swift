internal import Cluster
internal import Configuration
internal import EventStore
internal import FoundationEssentials
internal import MailEvents
package import NodeServices
internal import Platform
internal import Primitives
internal import SQLiteDatabase

/// Manages webhooks. Every node has all webhooks and their backlogs, so requests are answered without asking peers.
package struct WebhookService: Service {
    package let services: NodeServices
    package let caller: Caller

    package init(_ services: NodeServices, for caller: Caller) { (self.services, self.caller) = (services, caller) }

    package func all() async throws(ServiceError) -> WebhooksAnswer {
        try await services.withEventServices { events throws(DatabaseError) in
            var answer = WebhooksAnswer(webhooks: [])
            for webhook in events.log.webhooks.sorted(by: { $0.name < $1.name }) {
                let state = try await events.log.state(of: webhook).state
                answer.webhooks.append(
                    .init(
                        name: webhook.name, url: webhook.displayedURL, format: webhook.format.rawValue,
                        users: webhook.users,
                        events: webhook.events.map(\.rawValue), batch: webhook.batch,
                        concurrency: webhook.concurrency ?? Webhook.defaultConcurrency,
                        allowPrivate: webhook.allowsPrivate,
                        by: webhook.by, at: WallTime(milliseconds: webhook.created).rfc3339, delivered: state.delivered,
                        waiting: try await events.log.countBacklog(of: webhook), dropped: state.dropped,
                        failingSince: state.failingSince.map { WallTime(milliseconds: $0).rfc3339 },
                        lastError: state.lastError))
            }
            return answer
        }
    }

    package func add(_ asked: WebhookSettings) async throws(ServiceError) -> AddedWebhookAnswer {
        if let problem = UsersFile.problem(of: asked.name) { throw ServiceError("\(asked.name): \(problem)") }
        guard !asked.name.contains(bytes: "/") else {
            throw ServiceError("\(asked.name): a name cannot contain a slash")
        }
        let (all, now) = (try await services.withEventServices { $0.log.webhooks }, await services.state.time())
        let old = all.first { $0.name == asked.name }
        guard old == nil || asked.replace == true || EnsureMode.isRequested else {
            throw ServiceError("a webhook named \(asked.name) already exists; to change it, add --replace", .conflict)
        }
        guard old != nil || asked.url != nil else {
            throw ServiceError("no webhook is named \(asked.name); to add it, give its URL", .notFound)
        }
        guard old != nil || all.count < Webhook.maximumCount else {
            throw ServiceError("the limit of \(all.count) webhooks is reached; remove one first", .conflict)
        }
        var webhook =
            old ?? Webhook(name: asked.name, id: hexadecimal(randomBytes(8)), by: caller.name, at: now)
        try webhook.apply(asked)
        guard !webhook.sampleEvents(at: now).isEmpty else {
            throw ServiceError("events: the format \(webhook.format.rawValue) has none of these events")
        }
        if let secret = asked.secret, let problem = webhook.problem(ofSecret: secret) {
            throw ServiceError("secret: \(problem)")
        }
        if old?.format != webhook.format
            || asked.secret.map({ $0 != old?.secret.revealed }) ?? (asked.newSecret == true)
        {
            // Where a format allows two signatures, receivers get a day to switch to the new secret.
            webhook.previousSecret = old?.format == webhook.format ? old?.secret : nil
            webhook.previousSecretUntil = webhook.previousSecret.map { _ in (now + .days(1)).milliseconds }
            webhook.secret = asked.secret.map { Sensitive($0) } ?? webhook.newSecret(randomBytes(32))
        }
        var answer = AddedWebhookAnswer(
            name: webhook.name, secret: webhook.secret.revealed.isEmpty ? nil : webhook.verificationKey)
        // A secret is shown only once. The verification key of the format `sendgrid` is public.
        if let old, answer.secret == old.secret.revealed { (answer.secret, answer.secretKept) = (nil, true) }
        if EnsureMode.isRequested, webhook == old { return answer }
        try EnsureMode.endIfDryRun()
        let value: Data
        do { value = try JSONEncoder().encode(webhook) } catch { throw ServiceError("\(error)", .failed) }
        let write = RecordWrite(key: Webhook.recordPrefix + webhook.name, value: Array(value))
        try await auditAndRequireMajority(
            services.records.write([write]),
            as: .init("\(webhook.name): \(webhook.displayedURL)"))
        // Wait until every node has seen the webhook, so that no later event is missed. Sleep fails only on cancellation.
        try? await Task.sleep(for: .seconds(1))
        _ = await services.state.eventServices()
        return answer
    }

    package func remove(_ name: String) async throws(ServiceError) -> DoneAnswer {
        let webhook = try await webhook(named: name)
        try EnsureMode.endIfDryRun()
        let write = RecordWrite(key: Webhook.recordPrefix + webhook.name, value: nil)
        try await auditAndRequireMajority(
            services.records.write([write]), as: .init(webhook.name))
        return DoneAnswer(text: "the webhook \(webhook.name) is removed")
    }

    /// Posts a sample event from this node.
    package func sendTestEvent(_ name: String, _ asked: WebhookActionRequest) async throws(ServiceError) -> DoneAnswer {
        let webhook = try await webhook(named: name)
        let now = await services.state.time()
        let samples = webhook.sampleEvents(at: now)
        let wanted = asked.event ?? (samples.first { $0.kind == .delivered } ?? samples.first)?.kind.rawValue ?? ""
        guard let event = samples.first(where: { $0.kind.rawValue == wanted }) else {
            throw ServiceError(
                "event: \(webhook.name) gets only \(samples.map(\.kind.rawValue).joined(separator: ", "))")
        }
        let client = WebhookClient(webhook, recordingIn: try await services.withEventServices { $0.log.recentRequests })
        defer { client.stop() }
        let outcome = await client.post([event], isTest: true)
        await audit(.init(webhook.name))
        return switch outcome {
        case .delivered: DoneAnswer(text: "\(webhook.name) accepted a sample event: \(wanted)")
        case .refused(let reason), .unavailable(let reason, _):
            DoneAnswer(done: false, text: "\(webhook.name) did not accept a sample event: \(reason)")
        }
    }

    package func replay(_ name: String, _ asked: WebhookActionRequest) async throws(ServiceError) -> DoneAnswer {
        let webhook = try await webhook(named: name)
        let now = await services.state.time()
        let since = try Parse.pastTime(asked.since ?? "nothing", "since", now)
        let until = try asked.until.map { text throws(ServiceError) in try Parse.periodEnd(text, now) } ?? now
        guard since < until else { throw ServiceError("since: must be earlier than until") }
        let count = try await services.withEventServices { events throws(DatabaseError) in
            try await events.log.replay(to: webhook, since: since, until: until)
        }
        await audit(.init(webhook.name, count: count))
        return DoneAnswer(text: "\(count) events will be sent to \(webhook.name) again")
    }

    func webhook(named name: String) async throws(ServiceError) -> Webhook {
        guard let webhook = try await services.withEventServices({ $0.log.webhooks }).first(where: { $0.name == name })
        else {
            throw ServiceError("no webhook is named \(name); see baton webhook list", .notFound)
        }
        return webhook
    }
}

extension Webhook {
    private static let maximumUsers = 20

    /// A sample event of each kind that the webhook subscribes to.
    fileprivate func sampleEvents(at time: WallTime) -> [MailEvent] {
        events.map { MailEvent(sample: $0, user: users.first ?? "", at: time) }.filter(shouldReceive)
    }

    fileprivate mutating func apply(_ settings: WebhookSettings) throws(ServiceError) {
        // Permission to post to private addresses does not carry over when a URL is given.
        allowsPrivate = settings.allowPrivate ?? (allowsPrivate && settings.url == nil)
        let stored = url
        url = settings.url.map { Sensitive($0) } ?? url
        if let problem = urlProblem(replacing: stored) { throw ServiceError("url: \(problem)") }
        guard let chosen = Format(rawValue: settings.format ?? format.rawValue) else {
            let names = Format.allCases.map(\.rawValue).joined(separator: ", ")
            throw ServiceError("format: expected one of \(names), got \(settings.format ?? "")")
        }
        if chosen != format { batch = chosen == .sendgrid ? Webhook.maximumBatch : 1 }
        (format, users) = (chosen, settings.users == ["*"] ? [] : settings.users ?? users)
        guard users.count <= Webhook.maximumUsers else {
            throw ServiceError("users: expected at most \(Webhook.maximumUsers)")
        }
        for user in users {
            if let problem = UsersFile.problem(of: user) { throw ServiceError("user \(user): \(problem)") }
        }
        let (known, names) = (MailEvent.Kind.published, settings.events ?? events.map(\.rawValue))
        if let wrong = names.first(where: { !known.map(\.rawValue).contains($0) }) {
            throw ServiceError(
                "events: expected some of \(known.map(\.rawValue).joined(separator: ", ")), got \(wrong)")
        }
        events = known.filter { names.isEmpty || names.contains($0.rawValue) }
        batch = settings.batch ?? batch
        guard (1...(format.hasBatches ? Webhook.maximumBatch : 1)).contains(batch) else {
            throw ServiceError(
                "batch: expected 1 to \(Webhook.maximumBatch) in the formats standard and sendgrid, and 1 in others")
        }
        if let limit = settings.concurrency {
            guard (1...Webhook.maximumConcurrency).contains(limit) else {
                throw ServiceError("concurrency: expected 1 to \(Webhook.maximumConcurrency), got \(limit)")
            }
            concurrency = limit == Webhook.defaultConcurrency ? nil : limit
        }
    }
}

extension MailEvent {
    fileprivate init(sample kind: Kind, user: String, at time: WallTime) {
        let id = MessageID(ULID(high: UInt64(clamping: time.milliseconds) << 16, low: .random(in: 0 ... .max)))
        var facts = MessageFacts(id, user: user)
        (facts.sender, facts.messageID, facts.tags) = ("sender@example.com", "<\(id)@example.com>", ["test"])
        self.init(kind, of: facts, to: "test@example.net", at: time)
        switch kind {
        case .delivered: (code, reply) = (250, "Ok")
        case .deferred: (code, enhanced, reply) = (451, "4.3.0", "Try again later")
        case .bounced: (cause, code, enhanced, reply) = (.hard, 550, "5.1.1", "No such user")
        case .suppressed: (cause, code, enhanced, reply) = (.suppression, 550, "5.1.1", "On the suppression list")
        case .clicked: linkOrListName = "https://example.com/"
        case .unsubscribed, .resubscribed: linkOrListName = "test"
        default: break
        }
    }
}
