internal import AdminTypes
internal import Backup
internal import FoundationEssentials
internal import NodeServices
internal import Submission

extension AdminAPI {
    func importMessage(_ request: RoutedRequest, _ body: ImportRequest) async throws(ServiceError) -> ImportAnswer {
        guard !body.recipients.isEmpty else { throw ServiceError("recipients: expected at least one") }
        var message = ImportedMessage(
            sourceID: body.id, sender: body.sender, recipients: body.recipients, user: body.user ?? "",
            content: Array(body.content))
        if let stored = body.stored { try message.copyStoredState(stored) }
        if let reason = body.hold {
            try RequestLimits.check(reason, "hold", atMost: RequestLimits.maximumReasonBytes)
            let selected = Set(body.selection ?? body.recipients)
            message.holdRemainingRecipients(for: .message, reason: reason, where: selected.contains)
        }
        if body.uncertain == true {
            message.holdRemainingRecipients(
                for: .uncertain, reason: "it may have been delivered before it was imported")
        }
        try message.checkEnvelope()
        switch await services.queue.submit(message) {
        case .queued(let id, let isRepeat):
            if !isRepeat { await audit(.init(id.description, count: 1), request) }
            return ImportAnswer(id: id.description, repeated: isRepeat)
        case .refused(let reply):
            throw ServiceError("the node rejected the message: \(reply)", reply.isTransient ? .unavailable : .conflict)
        }
    }
}
