internal import Admin
internal import FoundationEssentials
internal import Glibc
internal import Platform
internal import Relay

let importCommand = CommandSpec(
    ["journal", "import"], "queues the output of journal export or queue export", arguments: "DIR",
    options: AdminClient.options, examples: ["baton journal import /tmp/rescued"],
    details: """
        Queues each pair of ID.json and ID.eml in DIR for the recipients that were still pending. Headers and signatures
        are unchanged. Messages that were held, or that may have been delivered already (uncertain), are put on hold:
        review them with baton queue list --state held, then run baton queue release. Baton skips a message that was
        imported before, if that copy is still queued or left the queue in the last 15 minutes. Exit 1: a message could
        not be queued. JSON: directory,
        and the numbers of messages queued, held, repeated (skipped as already imported) and failed.
        """,
    run: importMessages)

private struct ImportFigures: Codable {
    var directory: String
    var queued = 0
    var held = 0
    var repeated = 0
    var failed = 0
}

private func importMessages(_ arguments: Arguments) async throws -> Int32 {
    let directory = try arguments.plain(1...1, "one directory with exported messages")[0]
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
    var figures = ImportFigures(directory: directory)
    for name in names {
        do {
            let path = "\(directory)/\(name)"
            guard let request = try importRequest(path) else { continue }
            let answer: ImportAnswer = try client.post("/api/v1/queue/import", request)
            if answer.repeated == true {
                figures.repeated += 1
            } else if request.hold == nil {
                figures.queued += 1
            } else {
                figures.held += 1
            }
        } catch let failure as CommandFailure where failure.code != 3 {
            Output.error("\(name): \(failure.text)")
            figures.failed += 1
        }
    }
    if arguments.has("json") {
        Output.write(try JSONText.bytes(figures))
    } else {
        let held = figures.held > 0 ? ", \(grouped(figures.held)) held: baton queue list --state held" : ""
        let repeated = figures.repeated > 0 ? ", \(grouped(figures.repeated)) skipped as already imported" : ""
        let failed = figures.failed > 0 ? ", \(grouped(figures.failed)) failed" : ""
        Output.line("\(counted(figures.queued, "message")) queued\(repeated)\(held)\(failed)")
    }
    return figures.failed == 0 ? 0 : 1
}

/// Nil for a message with no pending recipients.
private func importRequest(_ path: String) throws -> ImportRequest? {
    let message: MessageAnswer
    do {
        message = try JSONDecoder().decode(MessageAnswer.self, from: Data(try content(of: path)))
    } catch is DecodingError {
        throw CommandFailure("not a message exported by baton")
    }
    let finished: Set = ["delivered", "failed", "cancelled", "expired"]
    let recipients = message.recipients.filter { !finished.contains($0.state) }
    guard !recipients.isEmpty else { return nil }
    let content = try content(of: path.dropLast(".json".count) + ".eml")
    var request = ImportRequest(
        id: message.id, sender: message.sender, recipients: recipients.map(\.address),
        content: Data(withLineEnds(content)))
    request.user = message.user
    if message.uncertain {
        request.hold = "it may have been delivered before it was imported"
    } else if recipients.contains(where: { $0.state == "held" }) {
        request.hold = "it was held when it was exported"
    }
    return request
}

private func content(of path: String) throws(CommandFailure) -> [UInt8] {
    guard let bytes = FileContent.read(path) else {
        throw CommandFailure("\(path): \(String(cString: strerror(errno)))")
    }
    return bytes
}

/// Restores CRLF line ends, which editors and file transfers may have changed to LF.
private func withLineEnds(_ content: [UInt8]) -> [UInt8] {
    guard !content.contains(0x0d) else { return content }
    var result: [UInt8] = []
    result.reserveCapacity(content.count + content.count / 32)
    for byte in content {
        if byte == 0x0a { result.append(0x0d) }
        result.append(byte)
    }
    return result
}
