internal import EventLoop
internal import HTTP
package import MailEvents
internal import Primitives

/// Posts events to one endpoint. Each client has its own thread and connections, so one endpoint cannot delay another.
package struct WebhookClient: Sendable {
    package enum Outcome: Sendable {
        case delivered
        /// The endpoint works, but did not accept these events.
        case refused(String)
        /// The endpoint seems to be down or overloaded, so other events would probably fail too.
        case unavailable(String, retryAfter: Duration)
    }

    package static let timeout = Duration.seconds(15)

    private let webhook: Webhook
    private let pool: HTTPClientPool
    private let recentRequests: RecentWebhookRequests?

    package init(_ webhook: Webhook, recordingIn recent: RecentWebhookRequests? = nil) {
        self.recentRequests = recent
        self.webhook = webhook
        pool = HTTPClientPool { webhook.allowsPrivate || $0.isPublic }
    }

    package func stop() { pool.stop() }

    func keepConnections(_ count: Int) { pool.keepConnections(count) }

    package func post(_ events: [MailEvent], isTest: Bool = false, timeout: Duration = timeout) async -> Outcome {
        let (now, began) = (Clock.wall(), Clock.instant())
        let outcome = await post(WebhookRequest(events, for: webhook, at: now), timeout: timeout)
        let request = RecentWebhookRequests.Request(
            events, outcome, at: now, took: Clock.instant() - began, isTest: isTest)
        recentRequests?.add(request, toWebhook: webhook.id)
        return outcome
    }

    package func post(_ request: WebhookRequest, timeout: Duration = timeout) async -> Outcome {
        switch await pool.post(to: webhook.url.revealed, headers: request.headers, body: request.body, timeout: timeout)
        {
        case .failure(let failure):
            // libcurl's text names the host, which may be part of a password in a URL from 0.4.0.
            let isClear = WebURL(webhook.url.revealed)?.isAmbiguous == false
            return .unavailable(
                isClear ? failure.text : "the request failed; check the URL, and add it again", retryAfter: .zero)
        case .success(let response):
            let text = "HTTP status \(response.status)"
            // Standard Webhooks 1.0.0, 'Delivery success and failure'.
            switch response.status {
            case 200..<300: return .delivered
            case 300..<400: return .unavailable(text + "; redirects are not followed", retryAfter: .zero)
            case 410: return .unavailable(text, retryAfter: .hours(1))
            case 429: return .unavailable(text, retryAfter: min(max(response.retryAfter, .seconds(1)), .hours(1)))
            case 401, 404, 502, 503, 504: return .unavailable(text, retryAfter: min(response.retryAfter, .hours(1)))
            default: return .refused(text)
            }
        }
    }
}
