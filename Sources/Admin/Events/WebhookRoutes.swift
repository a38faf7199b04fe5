internal import Cluster
internal import Configuration
internal import EventStore
internal import FoundationEssentials
internal import HTTP
internal import MailEvents
internal import Platform
internal import Primitives
internal import Relay
internal import SQLiteDatabase

/// Every node has all webhooks and their backlogs, so no other node is asked.
extension AdminAPI {
    func webhooks() async throws(BadRequest) -> WebhooksAnswer {
        guard await services.eventServices() != nil else { return WebhooksAnswer(webhooks: []) }
        return try await services.withEvents { events throws(DatabaseError) in
            var answer = WebhooksAnswer(webhooks: [])
            for webhook in events.log.webhooks.sorted(by: { $0.name < $1.name }) {
                let state = try await events.log.state(of: webhook).state
                answer.webhooks.append(
                    .init(
                        name: webhook.name, url: webhook.displayedURL, format: webhook.format.rawValue,
                        users: webhook.users,
                        events: webhook.events.map(\.rawValue), batch: webhook.batch,
                        allowPrivate: webhook.allowsPrivate,
                        by: webhook.by, at: WallTime(milliseconds: webhook.created).rfc3339, delivered: state.delivered,
                        waiting: try await events.log.countBacklog(of: webhook), dropped: state.dropped,
                        failingSince: state.failingSince.map { WallTime(milliseconds: $0).rfc3339 },
                        lastError: state.lastError))
            }
            return answer
        }
    }

    func addWebhook(_ request: HTTPRequest) async throws(BadRequest) -> WebhookAnswer {
        guard let asked = try? JSONDecoder().decode(WebhookSettings.self, from: Data(request.body)) else {
            throw BadRequest("expected JSON such as {\"name\": \"shop\", \"url\": \"https://shop.example.com/events\"}")
        }
        if let problem = UsersFile.problem(of: asked.name) { throw BadRequest("\(asked.name): \(problem)") }
        guard !asked.name.contains(bytes: "/") else { throw BadRequest("\(asked.name): a name cannot contain a slash") }
        let (all, now) = (try await services.withEvents { $0.log.webhooks }, await services.state.time())
        let old = all.first { $0.name == asked.name }
        guard old == nil || asked.replace == true else {
            throw BadRequest("a webhook named \(asked.name) already exists; to change it, add --replace", status: 409)
        }
        guard old != nil || asked.url != nil else {
            throw BadRequest("no webhook is named \(asked.name); to add it, give its URL", status: 404)
        }
        guard old != nil || all.count < Webhook.maximumCount else {
            throw BadRequest("the limit of \(all.count) webhooks is reached; remove one first", status: 409)
        }
        var webhook =
            old ?? Webhook(name: asked.name, id: hexadecimal(randomBytes(8)), by: request.person(asked.by), at: now)
        try webhook.apply(asked)
        guard !webhook.samples(at: now).isEmpty else {
            throw BadRequest("events: the format \(webhook.format.rawValue) has none of these events")
        }
        if let secret = asked.secret, let problem = webhook.problem(ofSecret: secret) {
            throw BadRequest("secret: \(problem)")
        }
        if old?.format != webhook.format || asked.newSecret == true || asked.secret != nil {
            // Where a format allows two signatures, receivers get a day to switch to the new secret.
            webhook.previousSecret = old?.format == webhook.format ? old?.secret : nil
            webhook.previousSecretUntil = webhook.previousSecret.map { _ in (now + .days(1)).milliseconds }
            webhook.secret = asked.secret ?? webhook.newSecret(randomBytes(32))
        }
        let value: Data
        do { value = try JSONEncoder().encode(webhook) } catch { throw BadRequest("\(error)", status: 500) }
        let write = RecordWrite(key: Webhook.recordPrefix + webhook.name, value: Array(value))
        try await confirm(
            services.records.write([write], by: request.person(asked.by)),
            as: .init("\(webhook.name): \(webhook.displayedURL)"), request)
        // Every node has noticed it by then, so no later event is missed. Cancellation only ends the wait.
        try? await Task.sleep(for: .seconds(1))
        _ = await services.eventServices()
        return WebhookAnswer(name: webhook.name, secret: webhook.secret.isEmpty ? nil : webhook.verificationKey)
    }

    func removeWebhook(_ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let (webhook, asked) = try await webhook(request)
        let write = RecordWrite(key: Webhook.recordPrefix + webhook.name, value: nil)
        try await confirm(
            services.records.write([write], by: request.person(asked.by)), as: .init(webhook.name), request)
        return DoneAnswer(done: true, text: "the webhook \(webhook.name) is removed", silent: [])
    }

    /// Posts a sample event from this node.
    func testWebhook(_ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let (webhook, asked) = try await webhook(request)
        let now = await services.state.time()
        let samples = webhook.samples(at: now)
        let wanted = asked.event ?? (samples.first { $0.kind == .delivered } ?? samples.first)?.kind.rawValue ?? ""
        guard let event = samples.first(where: { $0.kind.rawValue == wanted }) else {
            throw BadRequest("event: \(webhook.name) gets only \(samples.map(\.kind.rawValue).joined(separator: ", "))")
        }
        let client = WebhookClient(webhook)
        defer { client.stop() }
        let outcome = await client.post([event])
        await audit(.init(webhook.name), request)
        return switch outcome {
        case .delivered: DoneAnswer(done: true, text: "\(webhook.name) accepted a sample event: \(wanted)", silent: [])
        case .refused(let reason), .unavailable(let reason, _):
            DoneAnswer(done: false, text: "\(webhook.name) did not accept a sample event: \(reason)", silent: [])
        }
    }

    func replayWebhook(_ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let (webhook, asked) = try await webhook(request)
        let now = await services.state.time()
        let since = try AdminAPI.past(asked.since ?? "nothing", "since", now)
        let until = try asked.until.map { text throws(BadRequest) in try AdminAPI.past(text, "until", now) } ?? now
        guard since < until else { throw BadRequest("since: must be earlier than until") }
        let count = try await services.withEvents { events throws(DatabaseError) in
            try await events.log.replay(to: webhook, since: since, until: until)
        }
        await audit(.init(webhook.name, count: count), request)
        return DoneAnswer(done: true, text: "\(count) events will be sent to \(webhook.name) again", silent: [])
    }

    private func webhook(_ request: HTTPRequest) async throws(BadRequest) -> (Webhook, WebhookAction) {
        let body = request.body.isEmpty ? Data("{}".utf8) : Data(request.body)
        guard let asked = try? JSONDecoder().decode(WebhookAction.self, from: body) else {
            throw BadRequest("expected a JSON object whose values are strings")
        }
        guard
            let webhook = try await services.withEvents({ $0.log.webhooks }).first(where: {
                $0.name == request.parameter
            })
        else {
            throw BadRequest("no webhook is named \(request.parameter); see baton webhook list", status: 404)
        }
        return (webhook, asked)
    }
}

extension Webhook {
    private static let maximumUsers = 20

    /// One event of each kind that it gets.
    fileprivate func samples(at time: WallTime) -> [MailEvent] {
        events.map { MailEvent(sample: $0, user: users.first ?? "", at: time) }.filter(wants)
    }

    fileprivate mutating func apply(_ settings: WebhookSettings) throws(BadRequest) {
        // The permission belongs to the URL.
        allowsPrivate = settings.allowPrivate ?? (allowsPrivate && settings.url == nil)
        url = settings.url ?? url
        if let urlProblem { throw BadRequest("url: \(urlProblem)") }
        guard let chosen = Format(rawValue: settings.format ?? format.rawValue) else {
            let names = Format.allCases.map(\.rawValue).joined(separator: ", ")
            throw BadRequest("format: expected one of \(names), got \(settings.format ?? "")")
        }
        if chosen != format { batch = chosen == .sendgrid ? Webhook.maximumBatch : 1 }
        (format, users) = (chosen, settings.users == ["*"] ? [] : settings.users ?? users)
        guard users.count <= Webhook.maximumUsers else {
            throw BadRequest("users: expected at most \(Webhook.maximumUsers)")
        }
        for user in users {
            if let problem = UsersFile.problem(of: user) { throw BadRequest("user \(user): \(problem)") }
        }
        let (known, names) = (MailEvent.Kind.published, settings.events ?? events.map(\.rawValue))
        if let wrong = names.first(where: { !known.map(\.rawValue).contains($0) }) {
            throw BadRequest("events: expected some of \(known.map(\.rawValue).joined(separator: ", ")), got \(wrong)")
        }
        events = known.filter { names.isEmpty || names.contains($0.rawValue) }
        batch = settings.batch ?? batch
        guard (1...(format.hasBatches ? Webhook.maximumBatch : 1)).contains(batch) else {
            throw BadRequest(
                "batch: expected 1 to \(Webhook.maximumBatch) in the formats standard and sendgrid, and 1 in others")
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
        case .clicked: detail = "https://example.com/"
        case .unsubscribed, .resubscribed: detail = "test"
        default: break
        }
    }
}
