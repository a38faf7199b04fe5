internal import Backup
internal import FoundationEssentials
internal import Glibc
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
    private let encoder = JSONEncoder()

    init(_ directory: String) throws(CommandFailure) {
        self.directory = directory
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        guard mkdir(directory, 0o700) == 0 || errno == EEXIST else {
            throw CommandFailure("\(directory): \(String(cString: strerror(errno)))")
        }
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
        // A failed or interrupted write must not damage the file of an earlier export, which an import would then send.
        let draft = path + ".part"
        guard FileContent.write(bytes, to: draft), rename(draft, path) == 0 else {
            let reason = String(cString: strerror(errno))
            unlink(draft)
            throw CommandFailure("\(path): \(reason); only \(countWithNoun(writtenCount, "message")) written")
        }
    }

    func finish(json: Bool, remaining: Int = 0) {
        if missingStoredStateCount > 0 {
            Output.writeError(
                "warning: the list, tags and options of \(countWithNoun(missingStoredStateCount, "message")) could not be read; "
                    + "after an import, unsubscribes will not apply to that mail")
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
            text += "; \(groupedDigits(remaining)) more match, and are missing: repeat the export"
        }
        Output.writeLine(text)
    }
}
