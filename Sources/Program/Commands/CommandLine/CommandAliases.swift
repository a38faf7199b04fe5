internal import Primitives

/// Other spellings of commands: every noun works in singular and plural, and has the verb `list`.
enum CommandAliases {
    private static let nouns = [
        "alert", "ban", "broadcast", "domain", "event", "journal", "key", "lease", "list", "node", "queue", "rule",
        "segment", "suppression", "template", "unsubscribe", "upstream", "user", "webhook",
    ]

    private static let aliases: KeyValuePairs<String, String> = [
        "node list": "nodes", "lease list": "leases", "journal list": "journals", "event list": "events",
        "ban list": "bans",
        "list list": "list show", "rule list": "queue suspend --list", "node drain": "drain", "node resume": "resume",
        "cluster status": "status", "queue flush": "queue retry --all --yes",
    ]

    /// Rewrites a command line to the spelling in the table of commands.
    static func resolve(_ words: [String]) -> [String] {
        guard let first = words.first else { return words }
        if impliesList(first, words.dropFirst()) { return resolve([first, "list"] + words.dropFirst()) }
        let nouns = singularAndPlural(of: first)
        if let verb = words.dropFirst().first {
            let command = Baton.commands.first { nouns.contains($0.nameWords[0]) && $0.nameWords.dropFirst() == [verb] }
            let alias = aliasVerbs(of: first).first { $0.verb == verb }
            if let path = command?.nameWords ?? alias?.command.split(bytes: " ") { return path + words.dropFirst(2) }
        }
        let known = nouns.first { noun in Baton.commands.contains { $0.nameWords[0] == noun } }
        return [known ?? first] + words.dropFirst()
    }

    /// A plural without a verb lists its objects, unless it is a command itself or help is wanted.
    private static func impliesList(_ word: String, _ rest: ArraySlice<String>) -> Bool {
        guard nouns.contains(where: { $0 + "s" == word }), !Baton.commands.contains(where: { $0.nameWords == [word] })
        else {
            return false
        }
        return rest.first?.hasPrefix("-") != false && !rest.contains("--help") && !rest.contains("-h")
    }

    /// The verbs that a noun has only as aliases.
    static func aliasVerbs(of noun: String) -> [(verb: String, command: String)] {
        singularAndPlural(of: noun).flatMap { noun in
            aliases.compactMap { alias, command in alias.removing(prefix: noun + " ").map { ($0, command) } }
        }
    }

    /// The word itself, and then its other number if it is a noun.
    private static func singularAndPlural(of word: String) -> [String] {
        [word] + (nouns.contains(word) ? [word + "s"] : nouns.filter { $0 + "s" == word })
    }
}
