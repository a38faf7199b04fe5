internal import FoundationEssentials
internal import Glibc
internal import ListFiles
internal import Primitives
internal import Routing

let classifyCommands = [
    CommandSpec(
        ["classify"], "shows how Baton classifies SMTP replies, and why", arguments: "[FILE]",
        options: [
            OptionSpec("rules", "FILE", "your own rules, which take precedence (like delivery.replyRules)"),
            OptionSpec("json", nil, "prints one JSON object, described below"),
        ],
        examples: [
            "baton classify replies.tsv",
            "printf 'code\\ttext\\n550\\tNo such user\\n' | baton classify --json",
        ], run: classify)
]

private func classify(_ arguments: Arguments) async throws -> Int32 {
    let file = try arguments.positionals(0...1, "one file at most").first ?? "-"
    var classifier = ReplyClassifier.standard
    if let rules = arguments.text("rules") {
        let text = String(decoding: try contents(of: rules), as: UTF8.self)
        do throws(ReplyRuleError) { classifier = try ReplyClassifier(extending: text, named: rules) } catch {
            throw CommandFailure("\(error)", exitStatus: 2)
        }
    }
    let table = try ReplyTable(try contents(of: file), named: file == "-" ? "standard input" : file)
    let answers = table.replies.map { reply in
        (
            line: reply.line,
            is: classifier.classify(
                code: reply.code, enhanced: reply.enhancedCode, text: reply.text, provider: reply.provider,
                stage: reply.stage)
        )
    }
    if arguments.has("json") {
        Output.write(try ClassifyAnswer.json(answers.map { ($0.line, $0.is) }))
    } else {
        let lines = answers.map {
            "\($0.is.replyClass.rawValue)\t\($0.is.attribution.rawValue)\t\(printable($0.is.matchExplanation))\n"
        }
        Output.write(lines.joined())
    }
    return 0
}

private struct ClassifyAnswer: Codable {
    struct Item: Codable {
        var line: Int
        var `class`: String
        var against: String
        var rule: String
    }

    var replies: [Item]

    static func json(_ answers: [(line: Int, is: Classification)]) throws -> [UInt8] {
        let items = answers.map {
            Item(
                line: $0.line, class: $0.is.replyClass.rawValue, against: $0.is.attribution.rawValue,
                rule: $0.is.matchExplanation)
        }
        return try JSONText.bytes(ClassifyAnswer(replies: items))
    }
}

/// A table of replies as `baton classify` reads it.
struct ReplyTable {
    struct Row: Equatable {
        var line: Int
        var code: Int?
        var enhancedCode = ""
        var text = ""
        var provider: String?
        var stage: String?
    }

    private(set) var replies: [Row] = []

    /// Errors start with `file:line`.
    init(_ bytes: [UInt8], named file: String) throws(CommandFailure) {
        let table: FileTable
        do throws(FileTable.Malformed) {
            table = try FileTable(bytes) { $0.contains("code") && $0.contains("text") }
        } catch {
            throw Self.failure(file, error.line, error.text)
        }
        guard let header = table.normalizedHeader else {
            let got = table.batchRows.first.map { ": " + $0.fields.joined(separator: ",").prefix(60) } ?? " nothing"
            throw Self.failure(file, table.batchRows.first?.line ?? 1, Self.missingHeaderMessage + ", got" + got)
        }
        for row in table.batchRows {
            guard row.fields.count == header.fields.count else {
                let wanted = "expected \(header.fields.count) fields as in line \(header.line)"
                throw Self.failure(file, row.line, "\(wanted), got \(row.fields.count)")
            }
            let named = { (name: String) in header.fields.firstIndex(of: name).map { row.fields[$0] } }
            let code = named("code") ?? ""
            guard code.isEmpty || Int(code).map((200...599).contains) ?? false else {
                throw Self.failure(file, row.line, "expected a code from 200 to 599 or nothing, got \(code)")
            }
            replies.append(
                Row(
                    line: row.line, code: Int(code), enhancedCode: named("enhanced") ?? "",
                    text: (named("text") ?? "").replacing(bytes: "\\n", with: "\n"), provider: named("provider"),
                    stage: named("stage")))
        }
    }

    private static let missingHeaderMessage = "expected a header row with code and text"

    private static func failure(_ file: String, _ line: Int, _ text: String) -> CommandFailure {
        CommandFailure("\(file):\(line): \(text)", exitStatus: 2)
    }
}

/// Reads a whole file, or standard input for `-`, of up to 256 MiB.
private func contents(of path: String) throws(CommandFailure) -> [UInt8] {
    let limit = 256 << 20
    let descriptor = path == "-" ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw CommandFailure("\(path): \(String(cString: strerror(errno)))", exitStatus: 2) }
    defer { if descriptor != STDIN_FILENO { close(descriptor) } }
    var bytes: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 1 << 16)
    while true {
        let count = chunk.withUnsafeMutableBytes { read(descriptor, $0.baseAddress, $0.count) }
        if count < 0, errno == EINTR { continue }
        guard count >= 0 else { throw CommandFailure("\(path): \(String(cString: strerror(errno)))", exitStatus: 2) }
        if count == 0 { return bytes }
        bytes += chunk[..<count]
        guard bytes.count <= limit else {
            throw CommandFailure("\(path): larger than \(limit >> 20) MiB", exitStatus: 2)
        }
    }
}
