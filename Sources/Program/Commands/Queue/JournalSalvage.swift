internal import AdminTypes
internal import NodeServices

let salvageCommand = CommandSpec(
    ["journal", "salvage"], "recovers the queue after most of its disks are lost",
    options: [
        OptionSpec(
            "accept-loss", nil,
            "performs the salvage; without it, only the effect is shown")
    ] + AdminClient.options,
    examples: ["baton journal salvage", "baton journal salvage --accept-loss"], run: salvage)

private func salvage(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let client = try AdminClient(arguments)
    let json = try client.responseBody(from: Endpoints.salvagePlan)
    let plan: SalvageAnswer = try client.decode(json)
    let isAccepted = arguments.has("accept-loss")
    let isJSON = arguments.has("json")
    if isJSON, !isAccepted || plan.journals == 0 { Output.write(json) }
    guard plan.journals > 0 else {
        if !isJSON {
            Output.writeLine(
                "nothing to salvage: "
                    + (SalvageText.uncountedMailWarning(plan) ?? "every journal has a majority of its copies"))
        }
        return 0
    }
    guard isAccepted else {
        if !isJSON {
            Output.write(Array(SalvageText.plan(plan).utf8))
            Output.writeLine("\nto continue without those copies, run: baton journal salvage --accept-loss")
        }
        return 1
    }
    let names = plan.lostNodes.joined(separator: " ")
    Output.writeError(
        SalvageText.plan(plan) + "\nType the names of the lost nodes to continue without them (\(names)):")
    let typed = readLine()?.split(separator: " ").joined(separator: " ") ?? ""
    guard typed == names else { throw CommandFailure("nothing was done: expected '\(names)', got '\(typed)'") }
    return try client.show(Endpoints.salvage, posting: SalvageRequest(lost: plan.lost), arguments) { done in
        Output.writeLine(done.text)
        Output.writeLine("next, start replacement nodes with empty data directories, then check baton status")
    }
}

enum SalvageText {
    static let maximumListedMessages = 20

    static func uncountedMailWarning(_ plan: SalvageAnswer) -> String? {
        plan.mayHaveAllCopies.map {
            "queued mail of any age may have all its copies on \(formatList($0)); it cannot be counted here, and is lost with their disks"
        }
    }

    static func plan(_ plan: SalvageAnswer) -> String {
        let names = formatList(plan.lostNodes)
        let heard = plan.lost.compactMap(\.heard).min()
        let since =
            heard.map { "after \($0), when this node last heard from the first of them to fail" }
            ?? "shortly before they failed"
        var paragraphs = [
            "\(countWithNoun(plan.journals, "journal")) with \(countWithNoun(plan.messages, "unfinished message")) "
                + "\(plan.journals == 1 ? "has" : "have") no majority of copies: those of \(names) are missing.",
            "Messages that were only on \(names) will be lost: those accepted there \(since).",
        ]
        if let unseen = uncountedMailWarning(plan) { paragraphs.append("Besides, \(unseen).") }
        var twice = "Some mail may be sent twice: what those nodes delivered \(since)"
        if !plan.uncertain.isEmpty {
            let listed = plan.uncertain.prefix(maximumListedMessages).joined(separator: ", ")
            let more =
                plan.uncertain.count > maximumListedMessages
                ? " and \(groupedDigits(plan.uncertain.count - maximumListedMessages)) more" : ""
            twice +=
                ", and \(countWithNoun(plan.uncertain.count, "message")) whose last attempt has no recorded result: \(listed)\(more)"
        }
        paragraphs.append(twice + ".")
        if !plan.silent.isEmpty {
            paragraphs.append(
                "\(plan.silent.joined(separator: " and ")) did not respond; copies stored there are not counted.")
        }
        paragraphs.append(
            "Never start nodes from the disks of \(names) again: they could deliver the queue a second time. "
                + "If only the machines are down, start them instead of salvaging.")
        return paragraphs.map { wordWrapped($0, TextTable.textWrapWidth).joined(separator: "\n") }.joined(
            separator: "\n")
            + "\n"
    }
}
