internal import MailEvents
internal import Primitives
internal import Synchronization

/// The last requests that this process sent to each webhook. They hold no address, so erasures need not reach them.
package final class RecentWebhookRequests: Sendable {
    package struct Request: Codable, Sendable {
        package var time: String
        /// Set by the node that reports the request.
        package var node: String?
        var seconds: Double
        var events: Int
        var kinds: [String]
        /// The id of the first event's message; nil for a test.
        var message: String?
        /// Nil if the endpoint accepted the request.
        var error: String?
    }

    package static let maximumPerWebhook = 20

    private let requests = Mutex<[String: [Request]]>([:])

    package func all(ofWebhook id: String) -> [Request] { requests.withLock { $0[id] ?? [] } }

    func add(_ request: Request, toWebhook id: String) {
        requests.withLock {
            $0[id] = $0[id, default: []].suffix(RecentWebhookRequests.maximumPerWebhook - 1) + [request]
        }
    }

    func keep(only webhooks: [Webhook]) {
        let ids = Set(webhooks.map(\.id))
        requests.withLock { $0 = $0.filter { ids.contains($0.key) } }
    }
}

extension RecentWebhookRequests.Request {
    init(_ sent: [MailEvent], _ outcome: WebhookClient.Outcome, at start: WallTime, took: Duration, isTest: Bool) {
        time = start.rfc3339
        seconds = took.inSeconds
        events = sent.count
        kinds = Set(sent.map(\.kind.rawValue)).sorted()
        message = isTest ? nil : sent.first?.message.id.description
        switch outcome {
        case .delivered: error = nil
        case .refused(let reason), .unavailable(let reason, _): error = reason
        }
    }
}
