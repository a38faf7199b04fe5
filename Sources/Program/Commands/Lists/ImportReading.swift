internal import ListFiles
internal import Logging
internal import Primitives

/// The options that the imports of contacts, unsubscribes and suppressions share.
let importFileOptions = [
    OptionSpec("email-column", "NAME", "the column with the addresses (default: detected)"),
    OptionSpec("column", "NAME=USE", "how to read a column: opt-in, opt-out, status, text or ignore"),
    OptionSpec("value", "TEXT=STATE", "reads a value as subscribed, never-subscribed or unsubscribed"),
    OptionSpec("date-order", "dmy", "how to read a date such as 03/04/2027: dmy, mdy or ymd"),
    OptionSpec("encoding", "NAME", "the file's encoding, such as windows-1250 (default: detected)"),
]

extension ImportFile {
    /// Reads the file, and prints how each column is interpreted.
    init(path: String, of content: Content, _ arguments: Arguments) throws {
        var options = try ImportOptions(
            columns: arguments.texts("column"), values: arguments.texts("value"),
            dateOrder: arguments.text("date-order"))
        (options.addressColumn, options.encoding) = (arguments.text("email-column"), arguments.text("encoding"))
        let bytes = try FileContent.require(path)
        do { try self.init(bytes, of: content, options) } catch let error as Malformed {
            throw CommandFailure(error, in: path)
        }
        var table = TextTable([("COLUMN", .left), ("VALUES", .right), ("READ AS", .left)])
        for column in mapping {
            let counts = Consent.allCases.compactMap { state in
                column.consent?[state.name].map { "\(grouped($0)) \(state.name)" }
            }
            table.add([
                printable(column.heading), grouped(column.values), ([column.use] + counts).joined(separator: " · "),
            ])
        }
        if !arguments.has("json") { Output.error(table.lines.joined(separator: "\n"), level: .info) }
        for text in warnings { Self.warn(text) }
    }

    static func warn(_ text: String) { Output.error("warning: \(printable(text))", level: .warning) }

    static func warn(ofSubscribers count: Int) {
        guard count > 0 else { return }
        warn("left out \(counted(count, "row")) without an opt-out; to disregard a column, add --column NAME=ignore")
    }
}

extension CommandFailure {
    init(_ error: ImportFile.Malformed, in path: String) {
        let lines = ["\(path): line \(error.line): \(error.text). Nothing was imported"] + error.advice
        self.init(lines.map(printable).joined(separator: "\n  "))
    }
}
