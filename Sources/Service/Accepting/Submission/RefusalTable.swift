internal import Logging
internal import Node
internal import Primitives
internal import SMTP

/// A count of identical rejections of a known sender, on one node within one hour.
package struct RefusedMail: Codable, Hashable, Sendable {
    /// The most that one node records of a sender in an hour.
    package static let maximumPerSender = 100

    /// Nil for a client without a login.
    package var user: String?
    package var client: String
    /// The envelope addresses. Each is nil if the rejection came before the client sent that address.
    package var sender, recipient: String?
    /// An SMTP reply code, or an HTTP status.
    package var code: Int
    package var reply = ""
    package var count = 0
    /// The time of the last rejection.
    package var at = ""

    package var userOrClient: String { user ?? client }
}

/// This hour's refusals in bounded memory, and the senders that are being refused now.
struct RefusalTable {
    static let maximumSenders = 200
    static let maximumRows = 500
    static let maximumRowsPerSender = RefusedMail.maximumPerSender
    /// After this many access refusals, `status` reports a problem until `streakTimeout` passes without another.
    static let problemThreshold = 5
    static let streakTimeout = Duration.minutes(10)

    /// A row of the table. Its random `id` stays the same while its count grows, so storing it again replaces the old value.
    typealias Row = (id: UInt64, mail: RefusedMail)

    private var currentHour = ""
    private var refusalsBySender: [String: (total: Row, rows: [RefusedMail: Row])] = [:]
    private var rowCount = 0
    private var accessRefusalStreaks: [String: (count: Int, last: Instant, reply: String, isClient: Bool)] = [:]
    /// The rows and the senders' totals that have not been stored yet.
    var unsavedChanges: (rows: [UInt64: RefusedMail], totals: [UInt64: RefusedMail]) = ([:], [:])

    mutating func add(_ rejection: Rejection, _ kind: SenderActivity.RefusalKind, at now: Now) {
        let time = now.wall.rfc3339
        if currentHour != time.prefix(13) {
            (currentHour, refusalsBySender, rowCount) = (String(time.prefix(13)), [:], 0)
        }
        var key = RefusedMail(
            user: rejection.user.isEmpty ? nil : rejection.user, client: rejection.client, code: rejection.code)
        let (name, reply) = (key.userOrClient, rejection.reason.truncated(toBytes: 300))
        // A suspension is the operator's own decision, and `status` shows it already.
        if kind == .accessDenied, !reply.contains(bytes: " is suspended here") {
            accessRefusalStreaks =
                accessRefusalStreaks[name] == nil
                ? accessRefusalStreaks.filter { now.instant - $0.value.last < Self.streakTimeout }
                : accessRefusalStreaks
            let earlier = accessRefusalStreaks[name].map { now.instant - $0.last < Self.streakTimeout ? $0.count : 0 }
            if earlier != nil || accessRefusalStreaks.count < Self.maximumSenders {
                accessRefusalStreaks[name] = ((earlier ?? 0) + 1, now.instant, reply, key.user == nil)
            }
        }
        guard refusalsBySender[name] != nil || refusalsBySender.count < Self.maximumSenders else { return }
        var (total, rows) = refusalsBySender.removeValue(forKey: name) ?? ((.random(in: 0 ... .max), key), [:])
        total.mail.count += kind == .recipientAfterRejectedMail ? 0 : max(1, rejection.recipients.count)
        (total.mail.at, total.mail.code) = (time, key.code)
        unsavedChanges.totals[total.id] = total.mail
        // Remove digits from the key, so that replies that differ only in a size or a waiting time share one row.
        key.reply = String(decoding: reply.utf8.filter { !(0x30...0x39).contains($0) }, as: UTF8.self)
        key.sender = rejection.sender?.truncated(toBytes: Address.Limit.path)
        let recipients: [String?] = rejection.recipients.prefix(Self.maximumRowsPerSender).map(\.abbreviated)
        for recipient in recipients.isEmpty ? [nil] : recipients {
            key.recipient = recipient
            if rows[key] == nil {
                // Every sender gets at least one row, even if the table is full.
                guard rows.isEmpty || rows.count < Self.maximumRowsPerSender && rowCount < Self.maximumRows else {
                    continue
                }
                rowCount += 1
            }
            var row = rows[key] ?? (.random(in: 0 ... .max), key)
            (row.mail.count, row.mail.at, row.mail.reply) = (row.mail.count + 1, time, reply)
            (rows[key], unsavedChanges.rows[row.id]) = (row, row.mail)
        }
        refusalsBySender[name] = (total, rows)
    }

    func problems(at now: Instant) -> [Problem] {
        let current = accessRefusalStreaks.filter {
            $0.value.count >= Self.problemThreshold && now - $0.value.last < Self.streakTimeout
        }
        return current.sorted { $0.key < $1.key }.prefix(20).map { name, streak in
            Problem(
                .mailRefused, severity: .warning, subject: name,
                summary: "mail from \(streak.isClient ? "the client " : "")\(name) is being refused",
                remoteReply: streak.reply,
                effect: "the mail is not queued, and is lost unless the application sends it again",
                automaticAction: "reports this until \(Self.streakTimeout.shortDescription) after the last refusal",
                remedy: [.run("baton find --state refused --user \(name.shellQuoted)")])
        }
    }
}
