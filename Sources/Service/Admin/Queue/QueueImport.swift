internal import AdminTypes
internal import Backup
internal import FoundationEssentials
internal import HTTP
internal import NodeServices
internal import Submission

extension AdminAPI {
    func importMessage(_ request: HTTPRequest) async throws(ServiceError) -> ImportAnswer {
        let asked: ImportRequest = try request.json(like: #"{"id", "sender", "recipients": […], "content": base64}"#)
        guard !asked.recipients.isEmpty else { throw ServiceError("recipients: expected at least one") }
        var message = ImportedMessage(
            id: asked.id, sender: asked.sender, recipients: asked.recipients, user: asked.user ?? "",
            content: Array(asked.content), holdReason: asked.hold)
        if let stored = asked.stored { message.adopt(stored) }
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
