package import Primitives

/// Where mail went because an upstream failed or was congested.
package struct ReroutedMailCounts: Sendable {
    /// The number of jobs that each other upstream took.
    package private(set) var jobCountsByUpstream: [UpstreamID: UInt64] = [:]
    /// The upstreams that recently took jobs, and the time of the last move. A ten-minute gap starts a new set.
    package internal(set) var recentTargets: (upstreams: Router.UpstreamMask, at: Instant)?

    mutating func add(to upstream: UpstreamID, at now: Instant) {
        jobCountsByUpstream[upstream, default: 0] += 1
        let earlier = recentTargets.flatMap { now - $0.at < .minutes(10) ? $0.upstreams : nil } ?? 0
        recentTargets = (earlier | Router.UpstreamMask.only(upstream), now)
    }
}
