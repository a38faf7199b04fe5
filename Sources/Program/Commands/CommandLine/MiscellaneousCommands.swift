internal import ClusterStatus
internal import Configuration
internal import FoundationEssentials
internal import Sendmail

let miscellaneousCommands = [
    CommandSpec(
        ["sendmail"], "submits mail from local programs, like /usr/sbin/sendmail",
        examples: ["baton sendmail -t -i < message", "baton sendmail -q"], words: SendmailCommand.run),
    CommandSpec(
        ["completions", "bash"], "prints the bash completion script", examples: ["source <(baton completions bash)"],
        run: { _ in
            Output.write(Help.bashCompletion)
            return 0
        }),
    CommandSpec(
        ["version"], "prints the version", options: [OptionSpec("json", nil, "prints JSON: {version}")],
        examples: ["baton version"]
    ) { arguments in
        _ = try arguments.positionals(0...0, "no arguments")
        let version = BatonVersion.current
        Output.writeLine(arguments.has("json") ? "{\"version\":\"\(version)\"}" : "baton \(version)\(build)")
        return 0
    },
]

#if DEBUG
    private let build = ", an unoptimised build; for full speed, run: swift build -c release --product baton"
#else
    private let build = ""
#endif

enum ConfigurationCheckText {
    private struct Answer: Codable {
        struct Item: Codable {
            var path: String
            var line: Int
            var text: String

            init(_ problem: ConfigurationProblem) {
                path = problem.path
                line = problem.line
                text = problem.text
            }
        }

        var errors: [Item]
        var warnings: [Item]
    }

    static func json(_ reading: Configuration.LoadResult) throws -> [UInt8] {
        let answer = Answer(
            errors: reading.errors.map(Answer.Item.init), warnings: reading.warnings.map(Answer.Item.init))
        return try JSONText.bytes(answer)
    }
}
