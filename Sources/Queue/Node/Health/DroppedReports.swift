internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// The bounces and other delivery reports that could not be delivered lately.
struct DroppedReports: Sendable {
    private static let problemRetention = Duration.hours(1)

    private var count = 0
    private var last: (domain: String, reply: String, at: Instant)?

    /// Notes a failure of a report to this sender.
    mutating func record(
        _ result: Journal.RecipientResult, _ meaning: Classification, to sender: Address, wasTried: Bool,
        at now: Instant
    ) {
        // An address such as noreply@ often does not exist on purpose.
        guard result.status == .failed && wasTried || result.status == .expired, !result.isSuppressed,
            meaning.replyClass != .badRecipient
        else { return }
        if let last, now - last.at >= DroppedReports.problemRetention { count = 0 }
        count += 1
        last = (sender.domainKey, result.shortReply, now)
    }

    func problem(at now: Instant) -> Problem? {
        guard let last, now - last.at < DroppedReports.problemRetention else { return nil }
        return Problem(
            .bouncesDropped, severity: .warning, subject: "bounces",
            summary: "bounces cannot be delivered, most recently to a sender at \(last.domain)",
            remoteReply: last.reply,
            affectedMessageCount: count, effect: "dropped; the senders do not know that their mail failed",
            automaticAction: "reports this for \(DroppedReports.problemRetention.shortDescription) after the last one",
            remedy: [
                .step("see the mail", run: "baton find --state bounced"),
                "if the upstream rejects the bounces' sender, set delivery.bounces.from to an address that it accepts",
            ])
    }
}
