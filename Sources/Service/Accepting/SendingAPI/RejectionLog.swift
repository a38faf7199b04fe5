internal import EventLoop
internal import Logging
internal import MailAPI
internal import Primitives
internal import SMTP
internal import Submission

/// Logs the rejections of one send request, with the details that are known about the request so far.
struct RejectionLog {
    let log: LogWriter
    let api: any MailAPI
    let request: MailAPIRequest
    var user = ""
    /// Records each rejection under `user`. Nil unless the client has authenticated as that user.
    var activity: SenderActivity?
    var messages: [Result<MailRequest, RequestError>] = []

    /// Logs the rejection of the whole request, except for the recipients that were queued before it failed.
    func add(_ error: RequestError) {
        if messages.isEmpty { add(error, sender: nil, recipients: []) }
        for entry in messages.indices { add(error, toEntry: entry) }
    }

    /// Logs the rejected messages. `results` has one element per message.
    func add(_ results: [Result<AcceptedMail, RequestError>]) {
        for case (.failure(let error), let entry) in zip(results, messages.indices) { add(error, toEntry: entry) }
    }

    private func add(_ error: RequestError, toEntry entry: Int) {
        guard case .success(let mail) = messages[entry] else { return add(error, sender: nil, recipients: []) }
        let recipients = error.refusedRecipients(of: mail, entry: entry)
        if !recipients.isEmpty || mail.recipients.isEmpty { add(error, sender: mail.sender, recipients: recipients) }
    }

    private func add(_ error: RequestError, sender: Address?, recipients: [Address]) {
        // Truncate the reason, because an error can quote a field of any length.
        let reason = String(decoding: error.textWithField.utf8.characterSafePrefix(512), as: UTF8.self)
        var rejection = Rejection(
            client: request.clientAddress, stage: "http", code: api.answer(error).status, reason: reason)
        rejection.user = user
        rejection.sender = sender?.description
        rejection.recipients = recipients
        log.log(.refused(rejection, request.receivedAt))
        let isAboutAccess =
            switch error.kind {
            case .wrongKey, .foreignSender, .tooFast: true
            default: false
            }
        activity?.recordRejection(rejection, isAboutAccess ? .accessDenied : .other, at: Clock.now())
    }
}

extension RequestError {
    /// The recipients of this entry of the request that were not queued.
    func refusedRecipients(of mail: MailRequest, entry: Int) -> [Address] {
        mail.recipients.enumerated().filter { queuedRecipients?[entry]?.contains($0.offset) != true }.map(\.element)
    }
}
