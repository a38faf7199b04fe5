internal import Crashes
internal import DataDirectory
internal import Journal
package import Node
internal import Platform
internal import Primitives
internal import SMTP

/// What the queue's index omits about a message to save memory. It is read from the journal on demand.
package struct MessageDetails: Sendable {
    /// The IP address from which the message was submitted, with or without a login.
    package var client: String
    package var tags: [String]
    package var list: String?
    /// The address in the `From` field, in lower case; nil if it is missing or was not asked for.
    package var author: String?

    package init(client: String, tags: [String] = [], list: String? = nil, author: String? = nil) {
        (self.client, self.tags, self.list, self.author) = (client, tags, list, author)
    }
}

extension RelayHandle {
    /// Deliveries read on the same thread, so each job is short.
    private static let detailsPerJob = 64

    /// The result has nil for each message that cannot be read.
    package func details(of messages: [MessageStatus], withAuthors: Bool) async -> [MessageDetails?] {
        var details: [MessageDetails?] = []
        for start in stride(from: 0, to: messages.count, by: Self.detailsPerJob) {
            let some = messages[start...].prefix(Self.detailsPerJob)
            details += await onLoopAsync { host in
                for message in some {
                    await host.waitUntilWritten(message.content)
                    if let offset = message.acceptFrameOffset {
                        await host.waitUntilWritten(frameAt: offset, of: message.content)
                    }
                }
                return await host.readerThread.run { [files = host.disk.files, quarantine = host.quarantine] in
                    some.map { files.details(of: $0, withAuthor: withAuthors, quarantine) }
                }
            }
        }
        return details
    }

    /// Reads a message's list, tags and labels from its journal. Returns nil if the read fails.
    package func storedFields(of message: MessageStatus) async -> [String]? {
        guard let offset = message.acceptFrameOffset else { return [] }
        return await onLoopAsync { await $0.storedFields(at: offset, of: message.content) }
    }
}

extension JournalFiles {
    private static let maximumHeaderBytes = 16 << 10
    private static let maximumAuthorBytes = 255

    fileprivate func details(of message: MessageStatus, withAuthor: Bool, _ quarantine: QuarantinedItems)
        -> MessageDetails?
    {
        var details = MessageDetails(client: message.client)
        if let offset = message.acceptFrameOffset {
            guard let accept = acceptRecord(at: offset, of: message.journal) else { return nil }
            let tags = StoredField.tag.values(in: accept.headerFields).flatMap { $0.split(bytes: ",") }
            details = MessageDetails(client: accept.clientAddress, tags: tags, list: accept.listName)
        }
        details.client = IPAddress(client: details.client)?.description ?? details.client
        guard withAuthor else { return details }
        guard let header = read(message.content, limit: Self.maximumHeaderBytes) else { return nil }
        quarantine.runUnlessQuarantined(message.id, stage: "selection") {
            details.author = MailboxList.author(of: header)?.lowercased().truncated(toBytes: Self.maximumAuthorBytes)
        }
        return details
    }
}
