internal import NodeServices
internal import QueueControl

/// The options that make a `MailFilter`.
let selectionOptions = [
    OptionSpec("to", "TEXT", "by recipient: an exact address, an exact @domain, or a substring"),
    OptionSpec("from", "TEXT", "by sender, matched like --to; '<>' selects bounces"),
    OptionSpec("user", "NAME", "submitted by this user"),
    OptionSpec("client", "ADDRESS", "submitted from this IP address: without a login, or by --user"),
    OptionSpec("tag", "TAG", "with this tag"),
    OptionSpec("list", "NAME", "of this list or List-Id"),
    OptionSpec("broadcast", "ID", "of this broadcast"),
    OptionSpec("subject", "WORDS", "by words of the subject, if history.subjects is true"),
    OptionSpec("at", "PROVIDER", "with a recipient at this mailbox provider (such as google) or domain"),
    OptionSpec("message-id", "TEXT", "with this text in the Message-ID header"),
    OptionSpec("upstream", "NAME", "last attempted through this upstream"),
    OptionSpec("state", "STATE", "due, sending, deferred, waiting, held, scheduled, cancelled, unconfirmed"),
    OptionSpec("since", "2d", "accepted since then: a duration, yesterday, a date or a time"),
    OptionSpec("older-than", "2h", "accepted more than this long ago"),
    OptionSpec("uncertain", nil, "only messages that may have been delivered already"),
]

extension MailFilter {
    /// - Parameter stateName: Translates the value of `--state`, because the queue and the history have different states.
    init(_ arguments: Arguments, stateName: (String) throws -> String = MailStateNames.queueFilter) throws {
        _ = try arguments.duration("older-than")
        let query: Query<QueueParameter> = arguments.query(
            .to, .from, .user, .client, .list, .broadcast, .subject, .messageId, .upstream, .since, .olderThan)
        try self.init(query: query)
        tag = arguments.has("tag") ? arguments.texts("tag").joined(separator: ",") : nil
        provider = arguments.text("at")
        state = try arguments.text("state").map(stateName)
        uncertain = arguments.has("uncertain") ? true : nil
    }
}
