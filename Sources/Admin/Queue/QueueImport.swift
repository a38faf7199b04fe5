package import FoundationEssentials
internal import HTTP
internal import Node
internal import Relay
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
    /// Why it is to wait for `baton queue release`; absent: it goes at once.
    package var hold: String?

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
    func importMessage(_ request: HTTPRequest) async throws(BadRequest) -> ImportAnswer {
        guard let asked = try? JSONDecoder().decode(ImportRequest.self, from: Data(request.body)),
            !asked.recipients.isEmpty
        else { throw BadRequest("expected {\"id\", \"sender\", \"recipients\": […], \"content\": base64}") }
        let message = ImportedMessage(
            id: asked.id, sender: asked.sender, recipients: asked.recipients, user: asked.user ?? "",
            content: Array(asked.content), holdReason: asked.hold)
        switch await services.queue.submit(message) {
        case .queued(let id, let isRepeat):
            if !isRepeat { await audit(.init(id.description, count: 1), request) }
            return ImportAnswer(id: id.description, repeated: isRepeat)
        case .refused(let reply):
            throw BadRequest("the node rejected the message: \(reply)", status: reply.isTransient ? 503 : 409)
        }
    }
}
