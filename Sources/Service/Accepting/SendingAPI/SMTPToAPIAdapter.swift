internal import Configuration
internal import EventLoop
internal import Journal
internal import MailAPI
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission
internal import Tracking

/// Converts SMTP mail that is tracked or has control headers into an API request, treating the SMTP user as an API key.
struct SMTPToAPIAdapter: ControlHeaderHandler {
    let sender: MailSender

    func controlHeaderNames(isTracking: Bool) -> [[UInt8]] {
        ControlHeaders.providerHeaderNames.union(isTracking ? ControlHeaders.trackingHeaderNames : []).map {
            Array($0.utf8)
        }
    }

    func submit(_ mail: MailWithControlHeaders, isClientGone: @escaping @Sendable () -> Bool) async
        -> ControlHeaderResult
    {
        // Use the task pool, so that this work does not block the pipeline's event loop.
        await Task(executorPreference: TaskPool.shared) {
            let tracking = await sender.pipeline.trackingContext()
            let followsAPIRules = hasProviderHeaders(mail, isTracking: tracking != nil)
            var requests: [Result<MailRequest, RequestError>] = []
            do throws(RequestError) {
                var order = try await makeSendRequest(for: mail, tracking)
                requests = order.call.messages
                (order.followsSMTPAuthorRule, order.isAuthorized) = (!followsAPIRules, mail.isAuthorized)
                let outcome = try await sender.send(order)
                if isClientGone() { await sender.reportLostResponse(outcome) }
                return .answered(
                    outcome.results.first?.messageID.map { .queued($0) }
                        ?? .refused(Reply(250, 2, 0, 0, "Ok: test mode, nothing was sent")))
            } catch {
                if error.queuedRecipients != nil {
                    var refused: [Address] = []
                    for case (let entry, .success(let request)) in requests.enumerated() {
                        refused += error.refusedRecipients(of: request, entry: entry)
                    }
                    return .partlyQueued(Reply(error), refused: refused)
                }
                return followsAPIRules ? .answered(.refused(Reply(error))) : fallBack(mail, after: error)
            }
        }.value
    }

    private func hasProviderHeaders(_ mail: MailWithControlHeaders, isTracking: Bool) -> Bool {
        guard mail.user?.obeysProviderHeaders == true else { return false }
        let header = DotStuffing.stuffed(mail.content[0..<mail.headerSize])
        return controlHeaderNames(isTracking: isTracking).contains {
            !HeaderSection.fieldRanges(of: $0, inStuffed: header).isEmpty
        }
    }

    /// Tracking must not decide which mail is accepted. List mail is still rejected, because it would ignore unsubscribes.
    private func fallBack(_ mail: MailWithControlHeaders, after error: RequestError) -> ControlHeaderResult {
        // A mistake in the options is what `error` reports.
        guard !error.isTransient,
            let options = try? MailRequest(optionsOfSMTP: mail.content), !options.namesList
        else { return .answered(.refused(Reply(error))) }
        let fields = options.storedLabels + [(.untracked, error.text.truncated(toBytes: 300))]
        return .untracked(storedFields: fields.map { $0.field.encodedField($0.value) })
    }

    private func makeSendRequest(for mail: MailWithControlHeaders, _ tracking: TrackingContext?)
        async throws(RequestError) -> MailSender.SendRequest
    {
        let (user, envelope) = (mail.user, mail.envelope)
        var key = SendingKey(
            name: user?.name ?? "", secret: "", accessKeyID: nil, senders: user?.senders ?? ["*"], by: "",
            at: Clock.wall())
        (key.messagesPerHour, key.recipientsPerHour) = (user?.limits.messages, user?.limits.recipients)
        var order = try await sender.threads.run(for: key.name) { [key] in
            Result { () throws(RequestError) in
                let call = try MailCall(
                    smtp: mail.content, from: envelope.reversePath, to: envelope.recipients,
                    obeysProviderHeaders: user?.obeysProviderHeaders == true, maximumMessageSize: mail.maximumSize)
                return try MailSender.SendRequest(
                    call, key, clientAddress: mail.client, at: Clock.wall(), tracking: tracking)
            }
        }.get()
        (order.envelope, order.receivedHeader) = (envelope, mail.receivedField)
        guard !mail.idempotencyHeaderName.isEmpty else { return order }
        let header = DotStuffing.stuffed(mail.content[0..<mail.headerSize])
        guard let name = HeaderSection(ofStuffed: header, limit: 1 << 20).values(of: mail.idempotencyHeaderName).first
        else { return order }
        order.headerNamesToRemove = [mail.idempotencyHeaderName]
        guard !name.isEmpty else { return order }
        // Identify SMTP mail only by its idempotency key, envelope and subject, because a client may rebuild the content for a retry.
        let addresses = ([envelope.reversePath].compactMap(\.self) + envelope.recipients).map(\.description)
        order.idempotencyKey = hexadecimal(SHA256.hash(Array(([name] + addresses).joined(separator: "\n").utf8)))
        order.keyedSubject = HeaderSection.normalizedSubject(inStuffed: header)
        order.digests = order.digests.map { _ in [] }
        return order
    }
}

extension Reply {
    fileprivate init(_ error: RequestError) {
        let text = error.textWithField.printableASCII
        self =
            switch error.kind {
            case .notNow: Reply(451, 4, 3, 0, text)
            case .tooFast: Reply(450, 4, 7, 1, text)
            case .tooLarge: Reply(552, 5, 3, 4, text)
            case .wrongKey: Reply(530, 5, 7, 0, text)
            case .foreignSender: Reply(553, 5, 7, 1, text)
            default: Reply(554, 5, 6, 0, text)
            }
    }
}
