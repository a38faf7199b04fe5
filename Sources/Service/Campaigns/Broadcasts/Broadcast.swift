internal import Contacts
internal import MailAPI
internal import Node
internal import Primitives
internal import SendingAPI
internal import Templates

/// A broadcast as the store describes it (`store.md`, 'Broadcasts').
struct Broadcast: Sendable {
    /// The settings that are fixed when the broadcast is created.
    struct Definition: Codable, Sendable {
        var list: ListID
        var filter: String?
        var template: String
        var templateVersion: Int
        var from: String
        var replyTo: [String]
        var tags: [String]
        var trackOpens, trackClicks: Bool?
        var sendAt: String?
        /// The cancelled broadcast whose remaining contacts are the audience.
        var restOf: String?
        var contacts: Int
        var by: String
    }

    /// The progress that the journal's owner publishes. It is informational: the journal's cursor decides who gets mail.
    struct Progress: Codable, Equatable, Sendable {
        struct Failure: Codable, Equatable, Sendable {
            /// The contact's id instead of its address, so that erasure need not search here.
            var contact: String
            var reason: String
        }

        var cursor = BroadcastCursor()
        var inQueue = 0
        var waitingFor: String?
        /// Whether the obstacle in `waitingFor` needs an operator's action.
        var isBlocked = false
        var failures: [Failure] = []
        /// The time by which every message had been queued and attempted once; nil until then.
        var sent: String?
    }

    /// The journal's owner rewrites even unchanged progress this often, to show that the journal still exists.
    static let heartbeatInterval = Duration.seconds(10)
    /// How far ahead a broadcast can be scheduled.
    static let maximumScheduleDelay = Duration.days(90)
    private static let heartbeatTimeout = Duration.minutes(1)

    /// The broadcast's id, which is also the id of its journal.
    let id: JournalID
    var definition: Definition
    var progress = Progress()
    /// When `progress` was written.
    var progressUpdatedAt: WallTime
    /// Whether the broadcast's journal was opened. The owner queues nothing until this flag is stored (`store.md`, 'Claims').
    var isStarted = false
    var isPaused = false
    var isCancelled = false
    /// Whether the broadcast's journal is closed.
    var isFinished = false
    /// The time at which this value was read from the store.
    var loadedAt: WallTime

    var startTime: WallTime { definition.sendAt.flatMap { WallTime(rfc3339: $0) } ?? id.ulid.time }

    /// Whether the broadcast is unfinished, and no node has written its progress within `heartbeatTimeout`.
    var isOrphaned: Bool { !isFinished && loadedAt - progressUpdatedAt > Broadcast.heartbeatTimeout }

    var state: BroadcastAnswer.State {
        if isFinished, progress.sent != nil { return .sent }
        if isCancelled { return progress.sent == nil ? .cancelled : .sent }
        if isOrphaned, progress.sent == nil { return .interrupted }
        if isPaused { return .paused }
        return progress.sent != nil ? .sent : definition.sendAt != nil && loadedAt < startTime ? .scheduled : .sending
    }

    func matchingHold(among held: [SenderScope]) -> SenderScope? {
        guard var scope = SenderScope(user: definition.list.key, broadcast: id.description) else { return nil }
        scope.list = definition.list.name
        scope.tag = (definition.tags + [tag]).joined(separator: ",")
        return held.last { $0.contains(scope) }
    }

    var auditSubject: String { "\(id) to \(definition.list.auditSubject)" }

    var hasContactsToProcess: Bool { !isCancelled && !progress.cursor.isComplete(contacts: definition.contacts) }

    var tag: String { broadcastTag(of: id.ulid) }

    var answer: BroadcastAnswer {
        var counts = progress.cursor
        counts.passes = nil
        return BroadcastAnswer(
            id: id.description, state: state, key: definition.list.key, list: definition.list.name,
            filter: definition.filter, restOf: definition.restOf,
            template: definition.template, templateVersion: definition.templateVersion, from: definition.from,
            created: id.ulid.time.rfc3339, by: definition.by, sendAt: definition.sendAt,
            finished: progress.sent ?? (isFinished ? progressUpdatedAt.rfc3339 : nil), contacts: definition.contacts,
            progress: counts, inQueue: progress.inQueue,
            waitingFor: state == .sending ? progress.waitingFor : nil)
    }
}

/// The copy of the template that a broadcast keeps.
struct BroadcastContent: Sendable {
    var template: TemplateContent
    var layout: TemplateContent?

    func mail(_ definition: Broadcast.Definition, tag: String?) -> BulkMail {
        var mail = BulkMail(
            from: definition.from, list: definition.list.name, template: definition.template, template, layout: layout)
        (mail.replyTo, mail.tags) = (definition.replyTo, definition.tags + (tag.map { [$0] } ?? []))
        (mail.trackOpens, mail.trackClicks) = (definition.trackOpens, definition.trackClicks)
        (mail.apiKeyName, mail.campaignID) = (definition.list.key, tag ?? mail.campaignID)
        return mail
    }
}

extension Contact {
    var domain: String { address.split(atLast: "@")?.after.lowercased() ?? "" }
}

extension Contact.Attribute {
    /// The Boolean value of the text `true` or `false`, so that a template's `#if` can test it; nil for any other text.
    var booleanValue: Bool? { value.utf8.count <= 5 ? Bool(value.lowercased()) : nil }
}

extension BulkSender.Recipient {
    /// Turns a contact's attributes into template values.
    init(_ contact: Contact, as address: String? = nil) {
        var values: [(name: String, value: TemplateValue)] = [("email", .text(address ?? contact.address))]
        for attribute in contact.attributes {
            let value = attribute.booleanValue.map(TemplateValue.boolean) ?? .text(attribute.value)
            values.append((attribute.name.lowercased(), value))
        }
        // Resend's templates write `contact.first_name`.
        self.init(address ?? contact.address, [("contact", .object(.init(values, ignoresCase: true)))] + values)
    }
}
