internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// What the log's `result` lines say about a message. A transaction keeps it if the message leaves this node meanwhile.
struct LoggedMessage: Sendable {
    private let journal: JournalID
    private let epoch: UInt64
    private let start: WallTime
    private let messageIDField: [UInt8]
    private let user: String
    private let client: String
    private let categories: MailCategories

    init(_ message: borrowing Message, epoch: UInt64) {
        (journal, start, self.epoch) = (message.journal, message.earliestSendTime, epoch)
        (messageIDField, user, categories) = (message.messageIDField, message.userName, message.categories)
        client = message.isOwnMail ? Node.systemActorName : message.clientAddress
    }

    func logEvent(
        _ result: Journal.RecipientResult, as status: LogEvent.Result.Status, to recipient: Address,
        in record: OutcomeRecord, _ facts: DeliveryLogDetails, replyClass: ReplyClass? = nil, at now: WallTime
    ) -> LogEvent {
        .result(
            LogEvent.Result(
                id: record.message, to: recipient.bytes, upstream: record.upstream, remote: record.remoteEndpoint,
                status: status, code: result.code, enhanced: result.enhanced, reply: result.reply,
                attempt: record.attempt, timeSinceAcceptance: max(.zero, now - start),
                queueDuration: facts.queueDuration, transactionDuration: facts.transactionDuration, epoch: epoch,
                retryDelay: result.retryAt.map { max(.zero, $0 - now) }, replyClass: replyClass?.rawValue ?? "",
                messageIDField: messageIDField, recipientIndex: result.recipientIndex, journal: journal, user: user,
                client: client, categories: categories))
    }
}
