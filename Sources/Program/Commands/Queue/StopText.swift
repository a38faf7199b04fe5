internal import CommandSupport
internal import QueueControl

/// Says what stops mail, who set each stop and why, and how to end it.
enum StopText {
    /// The stops of a message, each once, with the recipients that it covers unless it covers all.
    static func lines(_ message: MessageAnswer) -> [String] {
        var stops: [(stop: StopAnswer, addresses: [String])] = []
        var places: [StopAnswer: Int] = [:]
        for recipient in message.recipients {
            for stop in recipient.stops ?? [] {
                let place = places[stop, default: stops.count]
                if place == stops.count { stops.append((stop, [])) }
                places[stop] = place
                stops[place].addresses.append(recipient.address)
            }
        }
        guard !stops.isEmpty else { return [] }
        return ["", "stopped:"]
            + stops.flatMap { stop, addresses in
                let more = addresses.count > 3 ? " +\(groupedDigits(addresses.count - 3))" : ""
                let whom = addresses.prefix(3).joined(separator: ", ") + more + ": "
                return lines(stop, lead: addresses.count == message.recipients.count ? "" : whom)
            }
    }

    /// The mail that a release leaves stopped.
    static func remaining(_ report: StopReport?) -> String {
        guard let report, report.stoppedMessages > 0 else { return "" }
        let verb = report.stoppedMessages == 1 ? "stays" : "stay"
        let heading = "\(countWithNoun(report.stoppedMessages, "message")) \(verb) stopped:"
        return ([heading] + report.remaining.flatMap { lines($0, lead: count($0)) }).map { $0 + "\n" }.joined()
    }

    /// The stops that a release ends for its mail.
    static func ended(_ report: StopReport?) -> String {
        guard let report, !report.ended.isEmpty else { return "" }
        return "this overrides:\n" + report.ended.map { printable("  \(count($0))\($0.description)") + "\n" }.joined()
    }

    private static func lines(_ stop: StopAnswer, lead: String) -> [String] {
        (["  \(lead)\(stop.description)"] + (stop.remedy.map { ["    to end it: \($0)"] } ?? [])).map { printable($0) }
    }

    private static func count(_ stop: StopAnswer) -> String { "\(countWithNoun(stop.messages ?? 0, "message")): " }
}
