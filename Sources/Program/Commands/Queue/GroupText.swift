internal import QueueControl

/// Shows what is mixed in a selection of mail.
enum GroupText {
    private static let shownGroups = 5

    /// - Parameter total: The number of selected messages.
    static func lines(_ groups: MailGroups?, of total: Int) -> [String] {
        guard let groups, total > 0 else { return [] }
        let kinds: KeyValuePairs = [
            "client": groups.client, "tag": groups.tag, "author": groups.author, "subject": groups.subject ?? [],
        ]
        var table = TextTable([("BY", .left), ("MESSAGES", .right), ("GROUP", .left)])
        for (kind, all) in kinds where all.contains(where: { !$0.name.isEmpty }) {
            for (index, group) in all.prefix(shownGroups).enumerated() {
                table.add([
                    index == 0 ? kind : "", groupedDigits(group.messages), group.name.isEmpty ? "(none)" : group.name,
                ])
            }
            if all.count > shownGroups { table.add(["", "", "and more"]) }
        }
        var lines = groups.counted > 0 ? table.lines : []
        if groups.counted < total {
            lines.append("the groups cover only \(groupedDigits(groups.counted)) of \(countWithNoun(total, "message"))")
        }
        return lines
    }
}
