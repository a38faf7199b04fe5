internal import ClusterStatus
internal import Primitives

/// The alerts already sent to a channel. Nodes exchange their ledgers, so that another can take over without duplicates.
package struct AlertLedger: Codable, Sendable {
    private enum CodingKeys: String, CodingKey {
        case sent = "told"
        case failures, lastError
    }

    private static let maximumUnresolvedAlerts = 200
    private static let alertsPerNotice = 20
    private static let flappingWindow = Duration.minutes(30)

    private var sent: [Alert.Key: Alert] = [:]
    /// This node's failed attempts since its last success.
    var failures = 0
    var lastError: String?

    var unresolvedAlerts: [Alert] { sent.values.filter { $0.ended == nil }.sorted { $0.key.text < $1.key.text } }

    mutating func merge(_ other: AlertLedger) { record(Array(other.sent.values)) }

    mutating func record(_ alerts: [Alert]) {
        for alert in alerts where alert.version > sent[alert.key]?.version ?? .min { sent[alert.key] = alert }
    }

    /// Returns the new and resolved alerts to send next. The caller must `record` them once they are sent.
    mutating func unsentAlerts(_ sightings: ObservedProblems, onlyDegraded: Bool, at now: Now) -> [Alert] {
        let time = now.wall.milliseconds
        sent = sent.filter { $0.value.ended ?? time > time - AlertLedger.flappingWindow.milliseconds }
        let open = unresolvedAlerts
        var news: [Alert] = []
        for var alert in sightings.dueAlerts {
            if let known = sent[alert.key], known.ended == nil {
                // The alert was already sent, so only update its text and its list of nodes.
                (alert.started, alert.version, alert.isFlapping) = (known.started, known.version, known.isFlapping)
                sent[alert.key] = alert
            } else if alert.isDegraded
                || !onlyDegraded && open.count < AlertLedger.maximumUnresolvedAlerts
            {
                alert.isFlapping = sent[alert.key] != nil
                news.append(alert)
            }
        }
        for var alert in open where sightings.hasEnded(alert, at: now.instant) {
            alert.ended = max(time, alert.started)
            news.append(alert)
        }
        for index in news.indices { news[index].version = max(time, (sent[news[index].key]?.version ?? 0) &+ 1) }
        return Array(news.prefix(AlertLedger.alertsPerNotice))
    }
}
