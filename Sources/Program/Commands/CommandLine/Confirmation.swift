extension CommandSpec {
    /// What each command destroys permanently; its arguments follow. Commands that show a preview ask by themselves.
    private static let confirmationPhrasesByCommand = [
        "domain remove": "delete the DKIM keys of",
        "key remove": "revoke the API key",
        "user remove": "remove the SMTP user",
        "template remove": "delete all versions of the template",
        "webhook remove": "delete the secret, backlog and settings of the webhook",
        "alert remove": "remove the alert channel",
        "segment remove": "remove a segment from the list",
        "list remove": "remove contacts and their attributes from the list",
        "unsubscribes remove": "delete the record of the unsubscribe of",
        "broadcast cancel": "cancel the broadcast",
        "quarantine cancel": "cancel the quarantined item",
        "queue bounce": "bounce",
        "queue cancel": "delete",
    ]

    /// Makes a destructive command ask first. It asks only on a terminal, because released scripts run it without `--yes`.
    var withConfirmation: CommandSpec {
        guard case .withParsedArguments(let run) = action, let destruction = Self.confirmationPhrasesByCommand[name]
        else { return self }
        var command = self
        if !options.contains(where: { $0.name == "yes" }) {
            command.options.insert(
                OptionSpec("yes", nil, "skips the confirmation on a terminal"),
                at: options.firstIndex(where: AdminClient.options.contains) ?? options.endIndex)
        }
        command.action = .withParsedArguments { arguments in
            guard needsConfirmation(arguments) else { return try await run(arguments) }
            let question = "permanently \(destruction) \(printable(confirmationSubject(of: arguments.positionals)))?"
            return Output.confirmChange(question) ? try await run(arguments) : 1
        }
        return command
    }

    private func needsConfirmation(_ arguments: Arguments) -> Bool {
        guard arguments.isInteractive, !arguments.positionals.isEmpty, !arguments.has("dry-run"),
            !arguments.has("ensure")
        else { return false }
        // Other cancellations can be undone.
        return name != "queue cancel" || arguments.has("now") || arguments.text("state") == "unconfirmed"
    }

    private func confirmationSubject(of words: [String]) -> String {
        let beginsWithList = ["list", "segment"].contains(nameWords[0]) && words.count > 1
        return beginsWithList ? "\(words[0]): \(formatList(Array(words.dropFirst())))" : formatList(words)
    }
}
