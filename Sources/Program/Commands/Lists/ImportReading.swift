internal import Glibc
internal import ListFiles
internal import Logging

let encodingOption = OptionSpec("encoding", "NAME", "the encoding of files, such as windows-1252 (default: UTF-8)")

/// The options that the imports of contacts, unsubscribes and suppressions share.
let importFileOptions = [
    OptionSpec("sheet", "NAME", "the sheet of a workbook, or the file of an archive"),
    OptionSpec("hidden-rows", "skip", "what to do with a sheet's hidden rows: skip or import"),
    OptionSpec("consent", "NAME=VALUES", "the consent column, and the values of those who want mail"),
    OptionSpec("email-column", "NAME", "the column with the addresses (default: detected)"),
    OptionSpec("column", "NAME=USE", "how to read a column: opt-in, opt-out, status, text or ignore"),
    OptionSpec("value", "TEXT=STATE", "reads a value as subscribed, never-subscribed or unsubscribed"),
    OptionSpec("date-order", "dmy", "how to read a date such as 03/04/2027: dmy, mdy or ymd"),
    encodingOption,
]

let contactFileOptions = [
    OptionSpec("all-agreed", nil, "states that everybody without a known opt-out wants mail"),
    OptionSpec("other-sheets", "opt-out", "what to do with opt-outs on other sheets: opt-out or ignore"),
    OptionSpec("keep", "NAMES", "the columns to keep as attributes, with commas between them"),
]

extension Arguments {
    /// Whether a person is there to answer questions.
    var isInteractive: Bool {
        isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 && !has("yes") && !has("json")
            && !positionals.contains("-")
    }
}

extension ImportFile {
    /// Reads the file, and prints how each column is interpreted.
    init(path: String, of content: RecordKind, _ arguments: Arguments) throws {
        do {
            self = try Self.read(path, of: content, arguments)
        } catch let error as Malformed {
            throw CommandFailure(in: path, "line \(error.line): \(error.text)", error.advice)
        } catch let error as UnreadableFile {
            throw CommandFailure(in: path, error.text)
        } catch let open as UnansweredImportQuestions {
            throw CommandFailure(in: path, "questions are open", open.lines(for: content))
        }
        var table = TextTable([("COLUMN", .left), ("VALUES", .right), ("READ AS", .left)])
        for column in columnInterpretations where column.values > 0 || column.use != "ignored" {
            let counts = Consent.allCases.compactMap { state in
                column.consent?[state.name].map { "\(groupedDigits($0)) \(state.name)" }
            }
            table.add([
                printable(column.heading), groupedDigits(column.values),
                ([column.use] + counts).joined(separator: " · "),
            ])
        }
        if !arguments.has("json") { Output.error(table.lines.joined(separator: "\n"), level: .info) }
        for text in warnings { Self.warn(text) }
    }

    private static func read(_ path: String, of content: RecordKind, _ arguments: Arguments) throws -> ImportFile {
        let given = (importFileOptions + contactFileOptions).flatMap { option in
            arguments.texts(option.name).map { ImportOption(option.name, $0) }
        }
        var options = try ImportOptions(given)
        let sheets = try Sheet.all(in: FileContent.readOrThrow(path))
        var answers: [ImportOption] = []
        while true {
            do {
                let file = try ImportFile(sheets, of: content, options)
                if !answers.isEmpty {
                    Output.error(printable("next time, add \(answers.commandLineText)"), level: .info)
                }
                return file
            } catch let open as UnansweredImportQuestions where arguments.isInteractive {
                answers += try ImportPrompter.ask(open)
                options = try ImportOptions(given + answers)
            }
        }
    }

    static func warn(_ text: String) { Output.error("warning: \(printable(text))", level: .warning) }

    static func warn(ofSubscribers count: Int) {
        guard count > 0 else { return }
        warn(
            "left out \(countWithNoun(count, "row")) without an opt-out; to disregard a column, add --column NAME=ignore"
        )
    }
}

extension CommandFailure {
    fileprivate init(in path: String, _ text: String, _ details: [String] = []) {
        let lines = ["\(path): \(text). Nothing was imported"] + details
        self.init(lines.map(printable).joined(separator: "\n  "))
    }
}
