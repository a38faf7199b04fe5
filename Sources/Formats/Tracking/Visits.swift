internal import Primitives

/// Who probably requested a pixel or followed a link. Scanners that imitate a browser cannot be told from people.
package enum VisitorKind: String, Sendable {
    case person = ""
    /// Apple Mail Privacy Protection, which also fetches the images of unread mail.
    case apple
    /// An image proxy, which usually fetches images when a person reads the message.
    case proxy
    case scanner

    private static let scannerUserAgents = [
        "bot", "crawl", "spider", "scan", "preview", "headless", "curl/", "wget/", "python", "java/", "go-http",
        "libwww",
        "okhttp", "barracuda", "mimecast", "proofpoint", "symantec", "existence discovery",
    ]

    package init(userAgent: String) {
        let agent = userAgent.lowercased()
        if agent == "mozilla/5.0" {
            self = .apple
        } else if ["googleimageproxy", "yahoomailproxy"].contains(where: agent.contains(bytes:)) {
            self = .proxy
        } else {
            self =
                agent.isEmpty || VisitorKind.scannerUserAgents.contains(where: agent.contains(bytes:))
                ? .scanner : .person
        }
    }
}

/// Limits the events recorded per tracking link, so that repeated requests cannot fill the disk.
package struct VisitLimiter: Sendable {
    /// The most events per link and day.
    package static let maximumDailyEventsPerLink = 20
    /// Beyond this many links all counts are reset, which bounds memory.
    private static let maximumTrackedLinks = 500_000

    private var counts: [Int: UInt8] = [:]
    private var day: Int64 = 0

    package init() {}

    package mutating func admits(_ token: TrackingToken, onDay today: Int64) -> Bool {
        if today != day || counts.count >= VisitLimiter.maximumTrackedLinks { (counts, day) = ([:], today) }
        let key = token.hashValue
        guard counts[key, default: 0] < VisitLimiter.maximumDailyEventsPerLink else { return false }
        counts[key, default: 0] += 1
        return true
    }
}
