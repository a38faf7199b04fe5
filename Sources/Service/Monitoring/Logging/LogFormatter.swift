internal import Node
internal import Primitives
internal import SMTP

/// Formats log entries as text (`logs.md`, 'Log lines').
struct LogFormatter: Sendable {
    let node: String
    let level: LogWriter.Level
    /// Whether lines carry their priority for systemd's journal.
    let isSystemdJournal: Bool

    func append(_ entry: LogWriter.Entry, to text: inout LogLineBuffer) {
        switch entry {
        case .nodeEvent(let logEvent, let wall):
            guard level <= logEvent.level else { return }
            if isSystemdJournal { text.appendLinePrefix(SystemdJournal.prefix(for: logEvent.level)) }
            append(logEvent, wall, to: &text)
        case .refused(let rejection, let wall):
            if level <= .info { append(rejection, wall, to: &text) }
        case .event(let event, let severity, let fields, let wall):
            guard level <= severity else { return }
            if isSystemdJournal { text.appendLinePrefix(SystemdJournal.prefix(for: severity)) }
            text.begin(event, at: wall)
            if severity > .info { text.add("level", "\(severity)") }
            for field in fields { text.add(field.key, field.value) }
            text.add("node", node)
            text.end()
        }
    }

    private func append(_ rejection: Rejection, _ wall: WallTime, to text: inout LogLineBuffer) {
        // Log collectors truncate long lines, so a long recipient list is split over several.
        let perLine = 25
        for start in stride(from: 0, to: max(1, rejection.recipients.count), by: perLine) {
            text.begin("refused", at: wall)
            text.add("client", rejection.client)
            text.add("stage", rejection.stage.description)
            text.add("code", rejection.code)
            text.add("reason", rejection.reason)
            if !rejection.user.isEmpty { text.add("user", rejection.user) }
            if let sender = rejection.sender { text.add("from", sender) }
            let recipients = rejection.recipients[start...].prefix(perLine)
            if !recipients.isEmpty { text.add("to", recipients.map(\.description).joined(separator: ",")) }
            text.end()
        }
    }

    private func append(_ logEvent: LogEvent, _ wall: WallTime, to text: inout LogLineBuffer) {
        switch logEvent {
        case .accepted(let accepted, let took): append(accepted, took: took, wall, to: &text)
        case .result(let result): append(result, wall, to: &text)
        case .done(let message, let sent, let bounced, let age):
            text.begin("done", at: wall)
            text.add("id", message.ulid)
            text.add("sent", sent)
            text.add("bounced", bounced)
            text.add("age", thousandths: age.milliseconds)
            text.end()
        default:
            let (event, fields) = logEvent.nameAndFields
            text.begin(event, at: wall)
            if logEvent.level > .info { text.add("level", "\(logEvent.level)") }
            for field in fields { text.add(field.key, field.value) }
            text.add("node", node)
            text.end()
        }
    }

    private func append(_ accepted: LogEvent.Accepted, took: Duration, _ wall: WallTime, to text: inout LogLineBuffer) {
        text.begin("accepted", at: wall)
        text.add("id", accepted.id.ulid)
        text.add("client", accepted.client)
        text.add("helo", accepted.helo)
        if !accepted.user.isEmpty { text.add("user", accepted.user) }
        if !accepted.tls.isEmpty { text.add("tls", accepted.tls) }
        text.add("from", accepted.from)
        text.add("message_id", accepted.messageIDField)
        text.add("size", Int(clamping: accepted.size))
        text.add("recipients", accepted.recipientCount)
        if let concerns = accepted.originalMessageID { text.add("concerns", concerns.ulid) }
        text.add("node", node)
        text.add("ms", thousandths: took.nanoseconds / 1000)
        text.end()
    }

    private func append(_ result: LogEvent.Result, _ wall: WallTime, to text: inout LogLineBuffer) {
        text.begin("result", at: wall)
        text.add("id", result.id.ulid)
        text.add("to", result.to)
        text.add("upstream", result.upstream)
        text.add("remote", result.remote)
        text.add("status", result.status.rawValue)
        if result.code != 0 { text.add("code", Int(result.code)) }
        if !result.enhanced.isEmpty { text.add("enhanced", result.enhanced) }
        if !result.replyClass.isEmpty { text.add("class", result.replyClass) }
        text.add("reply", result.reply)
        if result.status == .sent, let remote = QuotedReply.remoteID(ofAccepting: result.reply[...]) {
            text.add("remote_id", remote)
        }
        text.add("attempt", Int(result.attempt))
        text.add("delay", thousandths: result.timeSinceAcceptance.milliseconds)
        text.add("delays", thousandths: result.queueDuration.milliseconds, result.transactionDuration.milliseconds)
        text.add("node", node)
        text.add("epoch", Int(clamping: result.epoch))
        if let next = result.retryDelay { text.add("next", next.shortDescription.filter { $0 != " " }) }
        text.end()
    }
}
