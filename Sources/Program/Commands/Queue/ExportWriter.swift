internal import Backup
internal import FoundationEssentials
internal import Glibc
internal import NodeServices
internal import QueueControl

/// The content of an exported `ID.json` file: the keys of `queue show --json`, plus the key `stored`.
struct ExportedMessage: Codable {
    private enum Key: CodingKey { case stored }

    let message: MessageAnswer
    /// Nil in the exports of 0.2.0 and earlier.
    let stored: BackupMessage?

    init(_ message: MessageAnswer, stored: BackupMessage?) { (self.message, self.stored) = (message, stored) }

    init(from decoder: any Decoder) throws {
        message = try MessageAnswer(from: decoder)
        stored = try decoder.container(keyedBy: Key.self).decodeIfPresent(BackupMessage.self, forKey: .stored)
    }

    func encode(to encoder: any Encoder) throws {
        try message.encode(to: encoder)
        var keys = encoder.container(keyedBy: Key.self)
        try keys.encodeIfPresent(stored, forKey: .stored)
    }
}

/// Writes each message into a directory as two files: `ID.json` with the envelope and its state, and `ID.eml` with the content.
final class ExportWriter {
    /// The output of `--json`.
    private struct ExportSummary: Codable {
        var directory: String
        var remaining: Int
        var skipped: Int
        var written: Int
    }

    private let directory: String
    private(set) var writtenCount = 0
    var skippedCount = 0
    private var missingStoredStateCount = 0
    private var auditQuery: Query<ContentAuditParameter> = [.by: operatorName]
    private let encoder = JSONEncoder()

    init(_ directory: String) throws(CommandFailure) {
        self.directory = directory
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        guard mkdir(directory, 0o700) == 0 || errno == EEXIST else {
            throw CommandFailure("\(directory): \(String(cString: strerror(errno)))")
        }
    }

    /// Has the node audit the export of these messages in one entry.
    func submitExportAudit(_ messages: [MessageAnswer], to client: AdminClient) {
        guard !messages.isEmpty else { return }
        let request = ExportRequest(ids: messages.map(\.id), by: operatorName)
        // The export also works without a ticket.
        auditQuery[.ticket] = try? client.call(Endpoints.announceExport, request).ticket
    }

    /// Fetches a queued message from the cluster, and writes its `.eml` and `.json` files.
    func write(_ message: MessageAnswer, from client: AdminClient) throws {
        // The content is worth exporting even if this fails. `finish` reports how many messages were exported without `stored`.
        let stored = try? client.call(Endpoints.storedMessage[message.id].appending(auditQuery))
        try write(
            message, stored: stored,
            content: client.responseBody(from: Endpoints.messageContent[message.id].appending(auditQuery)))
    }

    func write(_ message: MessageAnswer, stored: BackupMessage?, content: [UInt8]) throws {
        if stored == nil { missingStoredStateCount += 1 }
        // Write the content first, so that an envelope file implies a complete message.
        try writeExportFile("\(message.id).eml", content)
        try writeExportFile(
            "\(message.id).json", Array(try encoder.encode(ExportedMessage(message, stored: stored))) + [0x0a])
        writtenCount += 1
    }

    func writeExportFile(_ name: String, _ bytes: [UInt8]) throws(CommandFailure) {
        let path = "\(directory)/\(name)"
        guard FileContent.write(bytes, to: path) else {
            throw CommandFailure("\(path): \(String(cString: strerror(errno)))")
        }
    }

    func showProgress(_ done: Int, of all: Int) {
        if done % 100 == 0 || done == all { Output.showProgress(done, of: all) }
    }

    func finish(json: Bool, remaining: Int = 0) {
        if missingStoredStateCount > 0 {
            Output.writeError(
                "warning: the list, tags and options of \(countWithNoun(missingStoredStateCount, "message")) could not be read, as from a node "
                    + "before 0.3.0; after an import, unsubscribes will not apply to that mail")
        }
        if json {
            let answer = ExportSummary(
                directory: directory, remaining: remaining, skipped: skippedCount, written: writtenCount)
            if let data = try? encoder.encode(answer) { Output.write(Array(data) + [0x0a]) }
            return
        }
        var text = "\(countWithNoun(writtenCount, "message")) written to \(directory)"
        if skippedCount > 0 { text += ", \(groupedDigits(skippedCount)) left the queue during the export" }
        if remaining > 0 {
            text += "; \(groupedDigits(remaining)) more match: export them with filters such as --older-than"
        }
        Output.writeLine(text)
    }
}
