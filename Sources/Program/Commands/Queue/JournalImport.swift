internal import AdminTypes
internal import Backup
internal import FoundationEssentials
internal import Glibc
internal import NodeServices
internal import Platform
internal import QueueControl

let importCommand = CommandSpec(
    ["journal", "import"], "queues the output of journal export or queue export", arguments: "DIR",
    options: AdminClient.options, examples: ["baton journal import /tmp/rescued"], run: importMessages)

private struct ImportCounts: Codable {
    var directory: String
    var queued = 0
    var held = 0
    var repeated = 0
    var failed = 0
}

private func importMessages(_ arguments: Arguments) async throws -> Int32 {
    let directory = try arguments.positionals(1...1, "one directory with exported messages")[0]
    let client = try AdminClient(arguments)
    let names: [String]
    do throws(FileError) {
        names = try directoryEntries(directory).filter { $0.hasSuffix(".json") }.sorted()
    } catch {
        throw CommandFailure(error.description)
    }
    guard !names.isEmpty else {
        throw CommandFailure(
            "\(directory) contains no ID.json files; give a directory written by baton journal export or baton queue export"
        )
    }
    var figures = ImportCounts(directory: directory)
    var hasWarned = false
    for (index, name) in names.enumerated() {
        if index.isMultiple(of: 100) {
            Output.showProgress("importing: \(groupedDigits(index)) of \(groupedDigits(names.count))")
        }
        do {
            let path = "\(directory)/\(name)"
            guard let request = try importRequest(path) else { continue }
            if request.stored == nil, !exchange(&hasWarned, with: true) {
                Output.showProgress("")
                Output.writeError(
                    "warning: \(name) has no \"stored\" key; such mail loses its list, tags and options, "
                        + "so unsubscribes do not apply to it")
            }
            let answer = try client.call(Endpoints.importMessage, request)
            if answer.repeated {
                figures.repeated += 1
            } else if request.hold == nil {
                figures.queued += 1
            } else {
                figures.held += 1
            }
        } catch {
            Output.showProgress("")
            guard let failure = error as? CommandFailure, failure.exitStatus != 3 else { throw error }
            Output.writeError("\(name): \(failure.text)")
            figures.failed += 1
        }
    }
    Output.showProgress("")
    try arguments.printResult(figures) {
        let held = figures.held > 0 ? ", \(groupedDigits(figures.held)) held: baton queue list --state held" : ""
        let repeated = figures.repeated > 0 ? ", \(groupedDigits(figures.repeated)) skipped as already imported" : ""
        let failed = figures.failed > 0 ? ", \(groupedDigits(figures.failed)) failed" : ""
        Output.writeLine("\(countWithNoun(figures.queued, "message")) queued\(repeated)\(held)\(failed)")
    }
    return figures.failed == 0 ? 0 : 1
}

/// Nil for a message with no pending recipients.
private func importRequest(_ path: String) throws -> ImportRequest? {
    let file: ExportedMessage
    do {
        file = try JSONDecoder().decode(ExportedMessage.self, from: Data(try FileContent.readOrThrow(path)))
    } catch DecodingError.typeMismatch(_, let context) where !context.codingPath.isEmpty {
        let key = context.codingPath.map(\.stringValue).joined(separator: ".")
        throw CommandFailure("not a message exported by baton: \(key): \(context.debugDescription)")
    } catch is DecodingError {
        throw CommandFailure("not a message exported by baton")
    }
    let message = file.message
    let finished: Set = ["delivered", "failed", "cancelled", "expired"]
    let recipients = message.recipients.filter { !finished.contains($0.state) }
    guard !recipients.isEmpty else { return nil }
    let content = try FileContent.readOrThrow(path.dropLast(".json".count) + ".eml")
    var request = ImportRequest(
        id: message.id, sender: message.sender, recipients: recipients.map(\.address),
        content: Data(FileContent.withCRLF(content)))
    (request.user, request.stored) = (message.user, file.stored)
    // An export of 0.5.0 or earlier shows a hold only in the recipient's state.
    let withHolds = file.stored?.heldAddresses ?? []
    let lackingHolds = recipients.filter { $0.state == "held" && !withHolds.contains($0.address) }.map(\.address)
    if message.state == "scheduled", file.stored?.sendAt ?? 0 <= 0 {
        request.hold = "it was scheduled, but the export lacks its send time"
    } else if message.uncertain || !lackingHolds.isEmpty
        || recipients.map(\.address).contains(where: withHolds.contains)
    {
        request.hold = "it was held or uncertain when it was exported"
        (request.selection, request.uncertain) = (lackingHolds, message.uncertain)
    }
    return request
}
