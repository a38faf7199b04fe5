internal import Admin
internal import FoundationEssentials
internal import Glibc
internal import Platform
internal import Relay

let importCommand = CommandSpec(
    ["journal", "import"], "queues what journal export or queue export wrote", arguments: "DIR",
    options: AdminClient.options, examples: ["baton journal import /tmp/rescued"],
    details: """
        For each ID.json in DIR, with the ID.eml beside it, the recipients that were not finished get the message. It goes as it
        is: header and signature stay. What may have been delivered already (uncertain) and what was held is held: look at it
        with baton queue list --state held, then baton queue release. Imported twice, a message is queued once, while it is
        unfinished and for 15 minutes after that. Exit 1 when one could not be queued. JSON: directory, queued, held, failed.
        """,
    run: importMessages)

private struct ImportFigures: Codable {
    var directory: String
    var queued = 0
    var held = 0
    var failed = 0
}

private func importMessages(_ arguments: Arguments) async throws -> Int32 {
    let directory = try arguments.plain(1...1, "the directory that an export wrote")[0]
    let client = try AdminClient(arguments)
    let names: [String]
    do throws(FileError) {
        names = try directoryEntries(directory).filter { $0.hasSuffix(".json") }.sorted()
    } catch {
        throw CommandFailure(error.description)
    }
    guard !names.isEmpty else {
        throw CommandFailure("\(directory) holds no ID.json: it is what baton journal export DIR wrote that is meant")
    }
    var figures = ImportFigures(directory: directory)
    for name in names {
        do {
            let path = "\(directory)/\(name)"
            guard let request = try importRequest(path) else { continue }
            _ = try client.post("/api/v1/queue/import", request, as: ImportAnswer.self)
            if request.hold == nil { figures.queued += 1 } else { figures.held += 1 }
        } catch let failure as CommandFailure where failure.code != 3 {
            Output.error("\(name): \(failure.text)")
            figures.failed += 1
        }
    }
    if arguments.has("json") {
        Output.write(try JSONText.bytes(figures))
    } else {
        let held = figures.held > 0 ? ", \(grouped(figures.held)) held: baton queue list --state held" : ""
        let failed = figures.failed > 0 ? ", \(grouped(figures.failed)) not taken" : ""
        Output.line("\(counted(figures.queued, "message")) queued\(held)\(failed)")
    }
    return figures.failed == 0 ? 0 : 1
}

/// Nil for a message that has nobody left to go to.
private func importRequest(_ path: String) throws -> ImportRequest? {
    let message: MessageAnswer
    do {
        message = try JSONDecoder().decode(MessageAnswer.self, from: Data(try content(of: path)))
    } catch is DecodingError {
        throw CommandFailure("it is no message that baton exported")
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

/// Editors and transfers make CRLF to LF: it is made whole again.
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
