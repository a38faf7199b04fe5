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

    /// Logs the rejection of the whole request.
    func add(_ error: RequestError) {
        if messages.isEmpty { add(error, of: nil) }
        for message in messages { add(error, of: try? message.get()) }
    }

    /// Logs the rejected messages. `results` has one element per message.
    func add(_ results: [Result<AcceptedMail, RequestError>]) {
        for case (.failure(let error), let message) in zip(results, messages) { add(error, of: try? message.get()) }
    }

    private func add(_ error: RequestError, of mail: MailRequest?) {
        // Truncate the reason, because an error can quote a field of any length.
        let reason = String(decoding: error.textWithField.utf8.characterSafePrefix(512), as: UTF8.self)
        var rejection = Rejection(
            client: request.clientAddress, stage: "http", code: api.answer(error).status, reason: reason)
        rejection.user = user
        rejection.sender = mail?.sender?.description
        rejection.recipients = mail?.recipients ?? []
        log.log(.refused(rejection, request.receivedAt))
        let isAboutAccess =
            switch error.kind {
            case .wrongKey, .foreignSender, .tooFast: true
            default: false
            }
        activity?.recordRejection(rejection, isAboutAccess ? .accessDenied : .other, at: Clock.now())
    }
}
