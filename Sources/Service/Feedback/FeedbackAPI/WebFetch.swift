internal import EventLoop
internal import HTTP
internal import Platform
internal import Primitives
internal import Synchronization

/// Fetches the certificates that sign SNS messages, and confirms subscriptions. Tests replace it.
struct WebFetch: Sendable {
    struct Failure: Error, Sendable { var text: String }

    /// Returns the body of a 200 response. The caller has validated the URL.
    var get: @Sendable (_ url: String) async throws(Failure) -> [UInt8]

    static func curl(on thread: WorkThread) -> WebFetch {
        let client = HTTPClient(timeout: .seconds(10), maximumResponseSize: 64 << 10)
        return WebFetch { url throws(Failure) in
            switch await thread.run({ Result { () throws(HTTPClient.Failure) in try client.send(to: url) } }) {
            case .success((200, let body)): return body
            case .success((let status, _)): throw Failure(text: "\(url) returned status \(status)")
            case .failure(let failure): throw Failure(text: "\(url): \(failure.text)")
            }
        }
    }
}

/// Caches certificates by URL for a day, and failures for a minute, so that forged messages cannot cause a flood of fetches.
final class CertificateCache: Sendable {
    private struct Entry: Sendable {
        var pem: [UInt8]?
        var fetchedAt: Instant
    }

    static let maximumEntries = 16
    private static let timeToLive = Duration.hours(24)
    private static let failureTimeToLive = Duration.minutes(1)

    private let fetch: WebFetch
    private let entries = Mutex<[String: Entry]>([:])

    init(_ fetch: WebFetch) { self.fetch = fetch }

    func certificate(at url: String) async throws(WebFetch.Failure) -> [UInt8] {
        let now = Clock.instant()
        let known = entries.withLock { entries -> Entry? in
            guard let entry = entries[url] else { return nil }
            return now - entry.fetchedAt
                < (entry.pem == nil ? CertificateCache.failureTimeToLive : CertificateCache.timeToLive)
                ? entry : nil
        }
        if let known {
            if let pem = known.pem { return pem }
            throw WebFetch.Failure(text: "\(url): a request in the last minute failed")
        }
        let hasRoom = entries.withLock { entries in
            entries = entries.filter { now - $0.value.fetchedAt < CertificateCache.timeToLive }
            if entries.count >= CertificateCache.maximumEntries { entries = entries.filter { $0.value.pem != nil } }
            guard entries.count < CertificateCache.maximumEntries else { return false }
            // Mark the URL as failed until the fetch completes, so that concurrent callers fail instead of fetching it again.
            entries[url] = Entry(pem: nil, fetchedAt: now)
            return true
        }
        guard hasRoom else { throw WebFetch.Failure(text: "\(url): too many certificates") }
        let pem = try await fetch.get(url)
        entries.withLock { $0[url] = Entry(pem: pem, fetchedAt: now) }
        return pem
    }
}
