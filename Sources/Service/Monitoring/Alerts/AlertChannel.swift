internal import ClusterStatus
internal import EventLoop
internal import EventStore
internal import MailEvents
internal import Node
internal import NodeServices
internal import Primitives
internal import SMTP
internal import Submission

/// Where alerts are sent: the cluster record `alert/NAME`.
struct AlertChannel: ClusterRecordValue, Equatable {
    enum Format: String, Codable, CaseIterable { case json, slack, alertmanager, heartbeat, mail }

    static let kind = "alert"

    /// The channel's name, id and creator. For every format except `mail`, it also holds the URL and the secret.
    var endpoint: Webhook
    var format: Format
    var from: String
    var to: [String]
    var onlyDegraded: Bool

    var recordName: String { endpoint.name }
    var displayDestination: String { format == .mail ? to.joined(separator: ", ") : endpoint.displayedURL }

    /// Sends the alerts; returns the error text, or nil on success. Unlike mail, a webhook needs only this node's network to work.
    func send(_ alerts: [Alert], _ services: NodeServices) async -> String? {
        let configuration = services.process.startupConfiguration
        let notice = AlertNotice(alerts: alerts, cluster: configuration.cluster.name, node: configuration.node.name)
        guard format != .mail else {
            let answer = await services.process.pipeline.submit(
                notice: notice.lines.joined(separator: "\r\n"), subject: notice.subject,
                from: Address(parsed: Array(from.utf8)), to: to.map { Address(parsed: Array($0.utf8)) })
            return if case .refused(let reply) = answer { reply.description } else { nil }
        }
        let body =
            format == .slack ? notice.slackPayload : format == .alertmanager ? notice.alertmanagerPayload : notice.json
        let client = WebhookClient(endpoint)
        defer { client.stop() }
        return switch await client.post(WebhookRequest(body, for: endpoint, at: Clock.wall())) {
        case .delivered: nil
        case .refused(let reason), .unavailable(let reason, _): reason
        }
    }
}
