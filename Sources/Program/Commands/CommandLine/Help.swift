/// The text of `--help` and `completions bash`, generated from the table of commands.
enum Help {
    /// `baton --help` on a terminal: the groups, in at most 24 lines of 80 columns.
    static var screen: String {
        var table = TextTable([("GROUP", .left), ("COMMANDS (* has subcommands)", .left)])
        for group in HelpPage.groups {
            var words: [String] = []
            for command in group.commands {
                let hasSubcommands = group.commands.contains { $0.path[0] == command.path[0] && $0.path.count > 1 }
                let word = command.path[0] + (hasSubcommands ? "*" : "")
                if !words.contains(word) { words.append(word) }
            }
            table.add([group.name, words.joined(separator: "  ")])
        }
        return """
            baton: a highly available SMTP relay

            \(table.lines.joined(separator: "\n"))

            baton GROUP --help     lists a group's commands and what they do
            baton COMMAND --help   shows options and examples; most commands accept --json
            baton --help | less    lists every command

            Exit status: 0 success · 1 failure or problem · 2 usage error · 3 no response

            """
    }

    /// `baton --help` into a pipe or file: one line per command, which scripts parse.
    static var overview: String {
        """
        baton: a highly available SMTP relay

        \(list(of: Baton.commands))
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
            "baton " + ($0.path + ($0.arguments.isEmpty ? [] : [$0.arguments])).joined(separator: " ")
        }
        let width = min(names.map(\.count).max() ?? 0, 30)
        return zip(names, commands).map { name, command in
            let padding = String(repeating: " ", count: max(2, width + 2 - name.count))
            return "  \(name)\(padding)\(command.summary)\n"
        }.joined()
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
        let subcommands = Baton.commands.filter { $0.path.count > 1 && [$0.path[0]] == command.path }
        return subcommands.isEmpty ? text : text + "\n" + list(of: subcommands)
    }

    /// Completes commands, their verbs and their options.
    static var bashCompletion: String {
        func options(of command: CommandSpec) -> [String] { command.options.map { "--\($0.name)" } + ["--help"] }
        func branch(_ pattern: String, _ words: [String]) -> String {
            "    \(pattern)) words=\"\(words.joined(separator: " "))\" ;;\n"
        }
        var firsts: [String] = []
        for command in Baton.commands where !firsts.contains(command.path[0]) { firsts.append(command.path[0]) }
        var cases = ""
        for first in firsts {
            let group = Baton.commands.filter { $0.path[0] == first }
            let verbs = group.compactMap { $0.path.count > 1 ? $0.path[1] : nil }
            // A command such as `bans` has both verbs and options of its own.
            let own = group.first { $0.path.count == 1 }
            let pattern = verbs.isEmpty ? "'\(first) '*|\(first)" : first
            cases += branch(pattern, verbs + (own.map(options) ?? []))
            for command in group where command.path.count > 1 {
                cases += branch("'\(command.path.joined(separator: " "))'", options(of: command))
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
