import Foundation

@testable import Commands

let repositoryRoot = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
    .deletingLastPathComponent()

func repositoryFile(_ path: String) throws -> String {
    try String(contentsOf: repositoryRoot.appending(path: path), encoding: .utf8)
}

/// What follows `baton ` in a text that tells a person what to type. `systemctl start baton` and its like are no such.
func commands(in text: String) -> [[String]] {
    let pattern = /(?<before>\S+\s+)?\bbaton(?<words>(?: +[A-Za-z0-9_.…:\/@'-]+)+)/
    let units = ["start", "restart", "stop", "reload", "status", "-u", "for"]
    return text.matches(of: pattern).compactMap { match in
        let before = match.output.before.map { $0.trimmingCharacters(in: .whitespaces) } ?? ""
        guard !units.contains(before) else { return nil }
        // A full stop ends the sentence, not the word.
        return match.output.words.split(separator: " ").map { String($0.hasSuffix(".") ? $0.dropLast() : $0) }
    }
}

/// Why a command would be refused; nil when it is there, with its options.
func complaint(_ words: [String]) -> String? {
    let words = CommandAliases.resolve(words)
    let matching = Baton.commands.filter { words.starts(with: $0.nameWords) }.max {
        $0.nameWords.count < $1.nameWords.count
    }
    // A group by itself lists what it has.
    if words.count == 1, Baton.commands.contains(where: { $0.nameWords[0] == words[0] }) { return nil }
    guard let command = matching else { return "baton \(words.joined(separator: " ")) is no command" }
    // `sendmail` reads its own options.
    if case .withRawArguments = command.action { return nil }
    for word in words where word.hasPrefix("--") && word != "--help" {
        let name = String(word.dropFirst(2).prefix { $0 != "=" })
        guard command.options.contains(where: { $0.name == name }) else {
            return "baton \(command.nameWords.joined(separator: " ")) has no option \(word)"
        }
    }
    return nil
}
