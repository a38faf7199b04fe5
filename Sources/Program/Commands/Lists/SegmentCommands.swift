internal import Campaigns
internal import NodeServices

let segmentCommands = [
    CommandSpec(
        ["segment", "preview"], "counts the contacts that match a filter, and shows some", arguments: "LIST SEGMENT",
        options: [listAPIKeyOption, OptionSpec("limit", "10", "the size of the sample (up to 100)")]
            + AdminClient.options,
        examples: [#"baton segment preview news 'country = "DE" and clicked within 90d'"#]
    ) { arguments in
        let words = try arguments.positionals(2...2, "the list's name, and a segment or a filter in quotes")
        return try previewSegment(
            words[1], of: words[0], limit: arguments.integer("limit", in: 1...100) ?? 10, arguments)
    },
    CommandSpec(
        ["segment", "add"], "saves a filter under a name", arguments: "LIST NAME FILTER",
        options: [listAPIKeyOption] + AdminClient.options,
        examples: [#"baton segment add news germany 'country = "DE"'"#]
    ) { arguments in
        let words = try arguments.positionals(3...3, "the list's name, the segment's name, and a filter in quotes")
        return try AdminClient(arguments).postAndPrintOutcome(
            Endpoints.addSegment[validatedListName(words[0])],
            SegmentRequest(name: words[1], filter: words[2], key: arguments.text("key"), by: operatorName), arguments)
    },
    CommandSpec(
        ["segment", "list"], "lists the saved segments of a list", arguments: "LIST",
        options: [listAPIKeyOption] + AdminClient.options, examples: ["baton segment list news"]
    ) { arguments in
        let endpoint = try Endpoints.list[validatedListName(arguments.positionals(1...1, "the list's name")[0])].query(
            .key, arguments.text("key"))
        return try AdminClient(arguments).show(endpoint, arguments) { list in
            var table = TextTable([("NAME", .left), ("FILTER", .left)])
            for segment in list.segments { table.add([segment.name, segment.filter]) }
            Output.writeLine(
                table.isEmpty
                    ? "\(list.name) has no saved segments"
                    : table.lines.joined(separator: "\n"))
        }
    },
    CommandSpec(
        ["segment", "remove"], "removes a saved segment", arguments: "LIST NAME",
        options: [listAPIKeyOption] + AdminClient.options, examples: ["baton segment remove news germany"]
    ) { arguments in
        let words = try arguments.positionals(2...2, "the list's name and the segment's name")
        return try AdminClient(arguments).postAndPrintOutcome(
            Endpoints.removeSegment[validatedListName(words[0])],
            SegmentRemovalRequest(name: words[1], key: arguments.text("key"), by: operatorName), arguments)
    },
]

/// - Parameter segment: Nil for the whole list.
func previewSegment(_ segment: String?, of list: String, limit: Int, _ arguments: Arguments) throws -> Int32 {
    let endpoint = try Endpoints.previewSegment[validatedListName(list)].query(.key, arguments.text("key"))
        .query(
            .limit, "\(limit)"
        ).query(.segment, segment)
    return try AdminClient(arguments).show(endpoint, arguments) { preview in
        BroadcastText.warn(preview.warnings)
        let size = countWithNoun(preview.contacts, "contact")
        let left = preview.unsubscribed > 0 ? "; \(groupedDigits(preview.unsubscribed)) of them unsubscribed" : ""
        Output.writeLine((segment == nil ? size : "\(groupedDigits(preview.matched)) of \(size) match") + left)
        var table = TextTable([("EMAIL", .left), ("ATTRIBUTES", .left)])
        for contact in preview.sample {
            table.add([contact.email, contact.attributes.sorted(by: <).map { "\($0)=\($1)" }.joined(separator: " · ")])
        }
        if !table.isEmpty { Output.writeLine("\n" + table.lines.joined(separator: "\n")) }
    }
}
