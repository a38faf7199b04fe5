internal import EventLoop
internal import Feedback
internal import FeedbackRecording
package import HTTP
internal import Logging
internal import Primitives
internal import Routing
internal import Synchronization

/// `POST /feedback/UPSTREAM`: receives upstreams' delivery events. Unauthenticated clients learn nothing about mail.
package final class FeedbackAPI: HTTPService {
    /// The secret or key that authenticates an upstream's requests.
    struct UpstreamCredential: Sendable {
        var form: UpstreamFeedback.EventFormat
        var secret = Sensitive<[UInt8]>([])
        var key: PublicKey?
        var topics: Set<String> = []
    }

    /// The maximum size of a request body, in bytes.
    static let maximumBodyBytes = 1 << 20
    static let pathPrefix = "/feedback/"

    private let recorder: FeedbackRecorder
    private let log: LogWriter
    private let fetch: WebFetch
    private let certificates: CertificateCache
    private let credentials: Mutex<[String: UpstreamCredential]>
    private let refusalLimiter = Mutex(RefusalRateLimiter())

    init(_ recorder: FeedbackRecorder, log: LogWriter, credentials: [String: UpstreamCredential], fetch: WebFetch) {
        self.recorder = recorder
        self.log = log
        self.fetch = fetch
        certificates = CertificateCache(fetch)
        self.credentials = Mutex(credentials)
    }

    func replaceCredentials(_ new: [String: UpstreamCredential]) { credentials.withLock { $0 = new } }

    package func refusal(of head: HTTPRequest) -> HTTPResponse? {
        guard let upstream = FeedbackAPI.upstream(of: head) else { return .text("", status: 404) }
        guard credentials.withLock({ $0[upstream] }) != nil else {
            return refuse(head, upstream, 404, "no upstream with this name has feedback configured")
        }
        return head.method == "POST" ? nil : .error(405, "expected POST, got \(head.method)")
    }

    private static func upstream(of request: HTTPRequest) -> String? {
        request.path.hasPrefix(pathPrefix) ? String(request.path.dropFirst(pathPrefix.count)) : nil
    }

    package func answer(_ request: HTTPRequest) async -> HTTPResponse {
        if let refusal = refusal(of: request) { return refusal }
        // Nil if a reload has just removed the upstream.
        guard let upstream = FeedbackAPI.upstream(of: request), let proof = credentials.withLock({ $0[upstream] })
        else {
            return .text("", status: 404)
        }
        let given = EventRequest(headers: request.headers, body: request.body)
        switch proof.form {
        case .ses: return await answerSNS(request, upstream, proof)
        case .sendgrid:
            guard let key = proof.key else { return .error(500, "no public key is configured for this upstream") }
            return await record(SendGridEvents.read(given, key: key), request, upstream)
        case .mailgun:
            return await record(
                MailgunEvents.read(given, secret: proof.secret.revealed, at: Clock.wall()), request, upstream)
        case .postmark:
            return await record(PostmarkEvents.read(given, secret: proof.secret.revealed), request, upstream)
        case .resend:
            return await record(
                ResendEvents.read(given, key: proof.secret.revealed, at: Clock.wall()), request, upstream)
        case .plain:
            let reading = NativeFormatEvents.read(
                given, secret: proof.secret.revealed, tags: recorder.envelopeTags, at: Clock.wall())
            return await record(reading, request, upstream)
        }
    }

    private struct Answer: Encodable {
        /// Outcomes that were not known before.
        var new: Int
        var known: Int
        /// Events about messages that this cluster did not send, or sent more than seven days ago.
        var unmatched: Int
        /// Events that do not concern delivery.
        var ignored: Int
    }

    private func record(_ reading: EventsParseResult, _ request: HTTPRequest, _ upstream: String) async -> HTTPResponse
    {
        switch reading {
        case .forged(let why): return refuse(request, upstream, 403, why.truncated(toBytes: 1000))
        case .malformed(let why): return refuse(request, upstream, 400, why.truncated(toBytes: 1000))
        case .events(let events, let others, let unknown):
            recorder.countEvent("unknown", at: upstream, unknown.count)
            for type in Set(unknown).sorted().prefix(10) {
                log.log("feedback-unknown", .warning, [.init("upstream", upstream), .init("type", type)])
            }
            let taken = await recorder.record(events, upstream: upstream, source: "event")
            if let reason = taken.tryAgain { return .error(503, "try again: \(reason)") }
            return .json(Answer(new: taken.new, known: taken.known, unmatched: taken.unmatched, ignored: others))
        }
    }

    /// Counts and logs a rejection, within the limits of `RefusalRateLimiter`.
    private func refuse(_ request: HTTPRequest, _ upstream: String, _ status: Int, _ why: String) -> HTTPResponse {
        // Only invalid requests are limited, because valid ones may come from the same address, such as a balancer's.
        guard refusalLimiter.withLock({ $0.isWithinLimit(request.clientAddress, at: Clock.instant()) }) else {
            return .error(429, "too many rejected requests from \(request.clientAddress); wait a minute")
        }
        if status != 404 {
            recorder.monitor.recordRejectedRequest(request.body, for: upstream, reason: why, at: Clock.instant())
        }
        recorder.countEvent(status == 403 ? "forged" : "malformed", at: status == 404 ? "" : upstream)
        if refusalLimiter.withLock({ $0.recordRefusal(request.clientAddress, at: Clock.instant()) }) {
            log.log(
                "feedback-refused", .warning,
                [
                    .init("client", request.clientAddress), .init("upstream", String(upstream.prefix(64))),
                    .init("code", "\(status)"), .init("reason", why),
                ])
        }
        return .error(status, why)
    }

    // MARK: SNS

    private func answerSNS(_ request: HTTPRequest, _ upstream: String, _ proof: UpstreamCredential) async
        -> HTTPResponse
    {
        guard let message = SNSMessage(request.body) else {
            return refuse(request, upstream, 403, "not a signed SNS message")
        }
        guard proof.topics.contains(message.topic) else {
            return refuse(
                request, upstream, 403, "topic \(message.topic.truncated(toBytes: 128)) does not match feedback.topic")
        }
        var key = proof.key
        if key == nil {
            guard SNSMessage.isAmazon(message.certificateURL) else {
                return refuse(
                    request, upstream, 403, "the signing certificate is not at https://sns.REGION.amazonaws.com/")
            }
            do throws(WebFetch.Failure) {
                key = PublicKey.fromCertificate(pem: try await certificates.certificate(at: message.certificateURL))
            } catch {
                log.log("feedback-certificate", .error, [.init("upstream", upstream), .init("reason", error.text)])
                return .error(503, "try again: the signing certificate cannot be fetched now")
            }
        }
        guard let key, message.isSigned(by: key) else {
            return refuse(request, upstream, 403, "the signature is invalid")
        }
        switch message.kind {
        case .notification: return await record(SESEvents.read(message), request, upstream)
        case .subscription: return await confirmSubscription(message, request, upstream)
        case .end:
            log.log("feedback-unsubscribed", .warning, [.init("upstream", upstream), .init("topic", message.topic)])
            return .text("")
        }
    }

    private func confirmSubscription(_ message: SNSMessage, _ request: HTTPRequest, _ upstream: String) async
        -> HTTPResponse
    {
        guard SNSMessage.isAmazon(message.subscribeURL) else {
            return refuse(request, upstream, 403, "SubscribeURL is not at https://sns.REGION.amazonaws.com/")
        }
        do throws(WebFetch.Failure) {
            _ = try await fetch.get(message.subscribeURL)
        } catch {
            log.log("feedback-subscription", .error, [.init("upstream", upstream), .init("reason", error.text)])
            return .error(503, "try again: the subscription cannot be confirmed now")
        }
        log.log("feedback-subscribed", .info, [.init("upstream", upstream), .init("topic", message.topic)])
        return .text("")
    }
}

/// Rate-limits rejected requests. A client over the limit gets 429 without the reason for a while, and cannot flood the log.
struct RefusalRateLimiter {
    /// The most rejections with a reason that one address gets per `window`.
    static let maximumRefusalsPerClient = 30
    /// The most log lines per `window`, for all addresses together.
    static let maximumLogLines = 60
    static let window = Duration.minutes(1)
    /// The most addresses that are tracked.
    static let maximumTrackedClients = 1000

    private var windowStart = Instant(nanoseconds: .min)
    private var refusalCountsByClient: [String: Int] = [:]
    private var logLineCount = 0

    mutating func isWithinLimit(_ client: String, at now: Instant) -> Bool {
        resetWindowIfExpired(now)
        return refusalCountsByClient[client, default: 0] < RefusalRateLimiter.maximumRefusalsPerClient
    }

    /// Counts a rejection, and returns whether to log it.
    mutating func recordRefusal(_ client: String, at now: Instant) -> Bool {
        resetWindowIfExpired(now)
        if refusalCountsByClient.count < RefusalRateLimiter.maximumTrackedClients
            || refusalCountsByClient[client] != nil
        {
            refusalCountsByClient[client, default: 0] += 1
        }
        logLineCount += 1
        return logLineCount <= RefusalRateLimiter.maximumLogLines
    }

    private mutating func resetWindowIfExpired(_ now: Instant) {
        guard now - windowStart >= RefusalRateLimiter.window else { return }
        windowStart = now
        refusalCountsByClient = [:]
        logLineCount = 0
    }
}
