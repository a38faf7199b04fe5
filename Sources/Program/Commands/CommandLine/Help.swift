/// The text of `--help` and `completions bash`, generated from the table of commands.
enum Help {
    /// What the operator of a relay needs. The help begins with these commands.
    private static let commonCommandNames = [
        "setup", "doctor", "status", "explain", "find", "trace", "queue list", "queue retry", "upstreams list",
        "report", "key add", "config apply",
    ]

    private static var commonCommands: [CommandSpec] {
        commonCommandNames.compactMap { name in Baton.commands.first { $0.name == name } }
    }

    /// `baton --help` on a terminal: the everyday commands and the groups, in at most 24 lines of 80 columns.
    static var terminalOverview: String {
        let width = commonCommandNames.map(\.count).max() ?? 0
        let commands = commonCommands.map {
            "  \($0.name)\(String(repeating: " ", count: width - $0.name.count))  \($0.summary)"
        }
        let groups = wordWrapped("All commands, by group: " + HelpPage.groups.map(\.name).joined(separator: ", "), 80)
        return """
            baton: a highly available SMTP relay

            \(commands.joined(separator: "\n"))

            \(groups.joined(separator: "\n"))

            baton GROUP --help     lists a group's commands and what they do
            baton COMMAND --help   shows options and examples; most commands accept --json
            baton --help | less    lists every command

            Exit status: 0 success · 1 failure or problem · 2 usage error · 3 no response

            """
    }

    /// `baton --help` into a pipe or file: one line per command, which scripts parse.
    static var pipedOverview: String {
        """
        baton: a highly available SMTP relay

        \(list(of: commonCommands))
        \(list(of: Baton.commands.filter { !commonCommandNames.contains($0.name) }))
        Run baton COMMAND --help for options and examples. Commands that show data accept --json.
        Exit status: 0 success · 1 failure or problem found · 2 usage error · 3 no node responded

        """
    }

    /// Lists the commands of a group; nil if there is no such group.
    static func list(ofGroup name: String) -> String? {
        HelpPage.groups.first { $0.name == name }.map { list(of: $0.commands) }
    }

    static func list(of commands: [CommandSpec]) -> String {
        let names = commands.map {
            "baton "
                + ($0.nameWords + ($0.positionalsUsage.isEmpty ? [] : [$0.positionalsUsage])).joined(separator: " ")
        }
        let width = min(names.map(\.count).max() ?? 0, 30)
        return zip(names, commands).map { name, command in
            let padding = String(repeating: " ", count: max(2, width + 2 - name.count))
            return "  \(name)\(padding)\(command.summary)\n"
        }.joined()
    }

    static func aliases(of noun: String) -> String {
        CommandAliases.aliasVerbs(of: noun).map { "  baton \(noun) \($0.verb) is the same as baton \($0.command)\n" }
            .joined()
    }

    static func text(of command: CommandSpec) -> String {
        var text = "baton \(command.name): \(command.summary)\n\nusage  \(command.usage)\n"
        for (index, example) in command.examples.enumerated() {
            text += (index == 0 ? "\nexample  " : "         ") + example + "\n"
        }
        if !command.options.isEmpty {
            text += "\n"
            let shown = command.options.map(\.usage)
            let width = shown.map(\.count).max() ?? 0
            for (left, option) in zip(shown, command.options) {
                text += "  \(left)\(String(repeating: " ", count: width + 2 - left.count))\(option.help)\n"
            }
        }
        let section = HelpPage.groups.flatMap(\.sections).first { $0.commandNames.contains(command.name) }
        for paragraph in section?.paragraphs ?? [] { text += "\n\(paragraph)\n" }
        let subcommands = Baton.commands.filter { $0.nameWords.count > 1 && [$0.nameWords[0]] == command.nameWords }
        return subcommands.isEmpty ? text : text + "\n" + list(of: subcommands)
    }

    /// Completes commands, their verbs and their options.
    static var bashCompletion: String {
        func options(of command: CommandSpec) -> [String] { command.options.map { "--\($0.name)" } + ["--help"] }
        func branch(_ pattern: String, _ words: [String]) -> String {
            "    \(pattern)) words=\"\(words.joined(separator: " "))\" ;;\n"
        }
        var firsts: [String] = []
        for command in Baton.commands where !firsts.contains(command.nameWords[0]) {
            firsts.append(command.nameWords[0])
        }
        var cases = ""
        for first in firsts {
            let group = Baton.commands.filter { $0.nameWords[0] == first }
            let verbs = group.compactMap { $0.nameWords.count > 1 ? $0.nameWords[1] : nil }
            // A command such as `bans` has both verbs and options of its own.
            let own = group.first { $0.nameWords.count == 1 }
            let pattern = verbs.isEmpty ? "'\(first) '*|\(first)" : first
            cases += branch(
                pattern, verbs + CommandAliases.aliasVerbs(of: first).map(\.verb) + (own.map(options) ?? []))
            for (verb, name) in CommandAliases.aliasVerbs(of: first) where !verbs.isEmpty {
                guard let command = Baton.commands.first(where: { $0.name == name }) else { continue }
                cases += branch("'\(first) \(verb)'", options(of: command))
            }
            for command in group where command.nameWords.count > 1 {
                cases += branch("'\(command.nameWords.joined(separator: " "))'", options(of: command))
            }
        }
        return """
            # bash completion for baton: source it, or put it into /etc/bash_completion.d/
            _baton() {
              local current="${COMP_WORDS[COMP_CWORD]}" path words="" word count=0
              for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
                case "$word" in -*) break ;; esac
                path="${path:+$path }$word"; count=$((count + 1)); [ $count -ge 2 ] && break
              done
              case "$path" in
                '') words="\(firsts.joined(separator: " ")) --help" ;;
            \(cases)  esac
              case "$current" in
                */*|.*) COMPREPLY=($(compgen -f -- "$current")) ;;
                *) COMPREPLY=($(compgen -W "$words" -- "$current")); [ ${#COMPREPLY[@]} -eq 0 ] && COMPREPLY=($(compgen -f -- "$current")) ;;
              esac
            }
            complete -F _baton baton

            """
    }
}
