internal import Configuration
internal import EventLoop
internal import MailAPI
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission

/// Turns SMTP mail with control headers into a request, as if the user were an API key.
struct ControlledSMTPMail: ControlHeaderHandler {
    let fieldNames = ControlHeaders.names.map { Array($0.utf8) }
    let sender: MailSender
    let threads: KeyThreads

    func submit(_ content: [UInt8], _ envelope: Envelope, by user: User, client: String, maximumSize: Int) async
        -> SubmissionAnswer
    {
        // The pipeline's loop must not do this work.
        await Task(executorPreference: TaskPool.shared) {
            do throws(RequestError) {
                let results = try await send(content, envelope, user, client, maximumSize)
                return results.first?.messageID.map { .queued($0) }
                    ?? .refused(Reply(250, 2, 0, 0, "Ok: test mode, nothing was sent"))
            } catch {
                return .refused(Reply(error))
            }
        }.value
    }

    private func send(
        _ content: [UInt8], _ envelope: Envelope, _ user: User, _ client: String, _ maximumSize: Int
    ) async throws(RequestError) -> MailSender.Results {
        var key = SendingKey(
            name: user.name, secret: "", accessKeyID: nil, senders: user.senders, by: "", at: Clock.wall())
        (key.messagesPerHour, key.recipientsPerHour) = (user.limits.messages, user.limits.recipients)
        var order = try await threads.run(for: user.name) { [key] in
            Result { () throws(RequestError) in
                let call = try MailCall(
                    smtp: DotStuffing.unstuffed(content), from: envelope.reversePath, to: envelope.recipients,
                    maximumMessageSize: maximumSize)
                return MailSender.Order(call, key, client: client, at: Clock.wall())
            }
        }.get()
        (order.options.hold, order.options.tls) = (envelope.options.hold, envelope.options.tls)
        order.options.priority = envelope.options.priority
        return try await sender.send(order).results
    }
}

extension Reply {
    fileprivate init(_ error: RequestError) {
        let text = error.sentence.printableASCII
        self =
            switch error.kind {
            case .notNow: Reply(451, 4, 3, 0, text)
            case .tooFast: Reply(450, 4, 7, 1, text)
            case .tooLarge: Reply(552, 5, 3, 4, text)
            case .foreignSender: Reply(553, 5, 7, 1, text)
            default: Reply(554, 5, 6, 0, text)
            }
    }
}
