internal import Configuration

/// One command of `baton`. Dispatch, help, completions and ops/docs/reference/commands.md are generated from the table of commands.
/// A command's description is in Sources/Program/help.md.
struct CommandSpec: Sendable {
    /// The words of the command's name, such as `["queue", "list"]`.
    var nameWords: [String]
    var summary: String
    /// The positional arguments, as the help shows them.
    var positionalsUsage = ""
    var options: [OptionSpec] = []
    var examples: [String]
    var action: Action

    /// How a command runs. Each action returns the exit status: 0 success, 1 failure, 2 usage error, 3 no node responded.
    enum Action {
        case withParsedArguments(@Sendable (Arguments) async throws -> Int32)
        /// The command receives the unparsed words, parses its own options and prints its own help.
        case withRawArguments(@Sendable ([String]) async -> Int32)
        case serve
    }

    /// `queue list`.
    var name: String { nameWords.joined(separator: " ") }

    /// `baton queue list [options] [ID…]`.
    var usage: String {
        "baton \(name)\(options.isEmpty ? "" : " [options]")\(positionalsUsage.isEmpty ? "" : " \(positionalsUsage)")"
    }
}

extension CommandSpec {
    init(
        _ path: [String], _ summary: String, arguments: String = "", options: [OptionSpec] = [], examples: [String],
        run: @escaping @Sendable (Arguments) async throws -> Int32
    ) {
        self.init(
            nameWords: path, summary: summary, positionalsUsage: arguments, options: options, examples: examples,
            action: .withParsedArguments(run))
    }

    init(_ path: [String], _ summary: String, examples: [String], words: @escaping @Sendable ([String]) async -> Int32)
    {
        self.init(nameWords: path, summary: summary, examples: examples, action: .withRawArguments(words))
    }
}

package enum Baton {
    /// Runs a node from a configuration file. The program supplies it, so that the commands do not depend on the servers.
    package typealias Serve = (_ path: String) async throws -> Int32

    static let commands = declaredCommands.map(\.withEnsureOption.withConfirmation)
    private static let declaredCommands: [CommandSpec] =
        serveCommands + setupCommands + upgradeCommands + statusCommands + checkCommands + clusterCommands
        + maintenanceCommands + configurationCommands + queueCommands + quarantineCommands + suppressionCommands
        + traceCommands + findCommands
        + reportCommands + auditCommands + upstreamCommands + routingCommands + classifyCommands + journalCommands
        + backupCommands + userCommands + banCommands + keyCommands + templateCommands + listCommands + segmentCommands
        + broadcastCommands + webhookCommands + unsubscribeCommands + dkimCommands + domainCommands
        + alertCommands + reputationCommands + domainCheckCommands + loadGeneratorCommands + miscellaneousCommands

    /// Runs the command line that follows the program's name, and returns the exit status.
    package static func run(_ words: [String], serve: Serve) async -> Int32 {
        guard let first = words.first, first != "--help", first != "-h", first != "help" || words.count > 1 else {
            Output.write(Output.isTerminal ? Help.terminalOverview : Help.pipedOverview)
            return words.isEmpty ? 2 : 0
        }
        if first == "--version" { return await run(["version"], serve: serve) }
        if first == "help" { return await run(Array(words.dropFirst()) + ["--help"], serve: serve) }
        if words.count == 2, ["--help", "-h"].contains(words[1]), let list = Help.list(ofGroup: first) {
            Output.write(list)
            return 0
        }
        let words = CommandAliases.resolve(words)
        let matching = commands.filter { words.starts(with: $0.nameWords) }.max {
            $0.nameWords.count < $1.nameWords.count
        }
        guard let command = matching else { return reportUnknownCommand(words) }
        let rest = Array(words.dropFirst(command.nameWords.count))
        if case .withRawArguments(let run) = command.action { return await run(rest) }
        if rest.prefix(while: { $0 != "--" }).contains(where: { $0 == "--help" || $0 == "-h" }) {
            Output.write(Help.text(of: command))
            return 0
        }
        return await perform(command, rest, serve)
    }

    private static func perform(_ command: CommandSpec, _ rest: [String], _ serve: Serve) async -> Int32 {
        let name = "baton \(command.name)"
        do {
            let arguments = try Arguments(rest, command.options)
            if case .withParsedArguments(let run) = command.action { return try await run(arguments) }
            _ = try arguments.positionals(0...0, "no arguments")
            return try await serve(arguments.text("config") ?? DefaultConfiguration.requirePath(or: "--config FILE"))
        } catch let error as UsageError {
            Output.writeError("\(name): \(error.text)\n  see: \(name) --help")
            return 2
        } catch let error as CommandFailure {
            Output.writeError("\(name): \(error.text)")
            return error.exitStatus
        } catch {
            Output.writeError("\(name): \(error)")
            return 1
        }
    }

    private static func reportUnknownCommand(_ words: [String]) -> Int32 {
        // A first word such as `queue` without a subcommand lists its subcommands.
        let group = commands.filter { $0.nameWords.first == words.first }
        guard group.isEmpty else {
            if words.count > 1, !words[1].hasPrefix("-") {
                let known =
                    group.compactMap { $0.nameWords.count > 1 ? $0.nameWords[1] : nil }
                    + CommandAliases.aliasVerbs(of: words[0]).map(\.verb)
                let meant =
                    ["delete", "remove", "purge"].contains(words[1])
                    ? ["remove", "cancel"].first(where: known.contains) : nil
                let hint =
                    (meant ?? closestMatch(words[1], of: known)).map { "; did you mean \($0)?" }
                    ?? "; the commands are \(formatList(known))"
                Output.writeError("baton \(words[0]): unknown command \(words[1])\(hint)")
                return 2
            }
            Output.write(Help.list(of: group) + Help.aliases(of: words[0]))
            return words.contains("--help") || words.contains("-h") ? 0 : 2
        }
        let hint = closestMatch(words[0], of: commands.map { $0.nameWords[0] }).map { "; did you mean \($0)?" } ?? ""
        Output.writeError("baton: unknown command \(words[0])\(hint)\n  see: baton --help")
        return 2
    }
}
