package import Backup
package import FoundationEssentials
internal import HTTP
internal import NodeServices
internal import Submission

/// `POST /api/v1/queue/import`: one message of a directory that `baton journal export` or `baton queue export` wrote.
package struct ImportRequest: Codable, Hashable, Sendable {
    /// Its id in the directory: a message that is imported twice is queued once.
    package var id: String
    /// Empty for the null reverse-path.
    package var sender: String
    package var recipients: [String]
    package var user: String?
    /// The `.eml` file.
    package var content: Data
    /// If set, the message is held with this reason until `baton queue release`. Otherwise it is delivered at once.
    package var hold: String?
    /// The options, list, tags and labels that the message had.
    package var stored: BackupMessage?

    package init(id: String, sender: String, recipients: [String], content: Data) {
        self.id = id
        self.sender = sender
        self.recipients = recipients
        self.content = content
    }
}

package struct ImportAnswer: Codable, Hashable, Sendable {
    /// Its id in this cluster.
    package var id: String
    /// It was imported before, and was not queued again. Older nodes omit it.
    package var repeated: Bool?
}

extension AdminAPI {
    func importMessage(_ request: HTTPRequest) async throws(ServiceError) -> ImportAnswer {
        guard let asked = try? JSONDecoder().decode(ImportRequest.self, from: Data(request.body)),
            !asked.recipients.isEmpty
        else { throw ServiceError("expected {\"id\", \"sender\", \"recipients\": […], \"content\": base64}") }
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
