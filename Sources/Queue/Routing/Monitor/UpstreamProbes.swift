internal import Primitives
internal import SMTP

/// Coordinates among the nodes the probing of an upstream that is down, and holds the peers' reports on it.
///
/// The nodes that see the upstream down form a ring, ordered by name. Each publishes the time of its last probe. The next node in
/// the ring probes one interval (`probeInterval`) later, and the node after that two intervals later. The schedule
/// therefore survives late or lost gossip, a dead node delays probing by one interval, and the cluster sends at most
/// one probe per interval.
struct UpstreamProbes: Hashable, Sendable {
    /// One node's report on the upstream.
    struct NodeReport: Hashable, Sendable {
        var receivedAt: Instant
        /// Nil while the upstream is up on that node.
        var downSince: Instant?
        var lastContact: Instant?
        var lastProbe: Instant?
        var stage: Stage?
        var reason = ""

        func hasWorked(since: Instant) -> Bool {
            downSince == nil && lastContact.map { $0 > since + UpstreamProbes.inFlightSuccessGrace } ?? false
        }
    }

    static let shortProbeInterval = Duration.milliseconds(1100)
    /// The probe interval once an outage has lasted a minute. It is short enough for traffic to resume within 5 s of the recovery,
    /// even if one node of the ring has died.
    static let longProbeInterval = Duration.milliseconds(1750)
    static let fastProbingPeriod = Duration.minutes(1)
    /// An extra wait before probing in place of a node that seems to have missed its turn, as its report may still be in transit.
    static let missedTurnGrace = Duration.milliseconds(500)
    /// For this long after an outage begins, a node does not yet know which peers also see the upstream down.
    static let peerDiscoveryPeriod = Duration.seconds(2)
    static let maximumInitialProbeRank = 3
    /// A peer's report is ignored after this time, and the peer loses its turn.
    static let reportLifetime = Duration.seconds(40)
    static let publishInterval = Duration.seconds(15)
    static let urgentPublishInterval = Duration.seconds(1)
    static let maximumPeers = 1024
    static let maximumReasonLength = 120
    /// How long an outage must last on this node before peers' successes prove that the fault is local.
    static let localFaultThreshold = Duration.seconds(3)
    /// A peer's success this soon after the outage began proves nothing, because its transaction may have begun before the outage.
    static let inFlightSuccessGrace = Duration.seconds(1)

    let me: String
    var probeInterval = UpstreamProbes.shortProbeInterval
    private var outageBeganAt = Instant(nanoseconds: 0)
    /// The time of this node's last probe in the current outage.
    var lastProbeAt: Instant?
    /// This node does not probe before this time.
    var earliestProbeAt: Instant?
    /// Nor before this time, unless mail needs the upstream.
    var idleProbeAt: Instant?
    /// The time at which this node may probe out of turn, because a peer reached the upstream or an operator asked.
    var outOfTurnProbeAt: Instant?
    /// True while a probe has begun and its result has not been recorded.
    var isProbing = false
    /// The names of the live nodes, sorted.
    var liveNodeNames: [String] = []
    /// True if this node's report has changed and must be published at the next heartbeat.
    var hasChanged = false
    /// Whether a peer has asked this node to publish each contact with the upstream, as it does anyway if a peer reports an outage.
    var isWatchedByPeer = false
    private(set) var peerReports: [String: NodeReport] = [:]
    /// Each peer's last encoded report, so that a repeated one is not mistaken for a new one.
    private var encodedPeerReports: [String: [UInt8]] = [:]
    private var publishedAt: Instant?
    private var sequence: UInt8 = 0

    init(me: String) { self.me = me }

    mutating func outageBegan(at now: Instant) {
        outageBeganAt = now
        lastProbeAt = nil
    }

    mutating func recordProbeStart(at now: Instant) {
        lastProbeAt = now
        earliestProbeAt = nil
        idleProbeAt = nil
        outOfTurnProbeAt = nil
        isProbing = true
        hasChanged = true
    }

    mutating func outageEnded() {
        probeInterval = UpstreamProbes.shortProbeInterval
        lastProbeAt = nil
        earliestProbeAt = nil
        idleProbeAt = nil
        outOfTurnProbeAt = nil
        isProbing = false
        hasChanged = true
    }

    // MARK: Turns

    func nextProbeTime(at now: Instant) -> Instant {
        let step =
            now - outageBeganAt >= UpstreamProbes.fastProbingPeriod
            ? max(probeInterval, UpstreamProbes.longProbeInterval) : probeInterval
        var before = 0
        var after = 0
        for (node, view) in peerReports where isFresh(view, now) && view.downSince != nil {
            if node < me { before += 1 } else { after += 1 }
        }
        let count = before + after + 1
        var next: Instant
        if let lastProbeAt {
            next = lastProbeAt + step * count + (count > 1 ? UpstreamProbes.missedTurnGrace : .zero)
        } else if now - outageBeganAt < UpstreamProbes.peerDiscoveryPeriod {
            let rank = liveNodeNames.count { $0 < me }
            next = outageBeganAt + step * (1 + min(rank, UpstreamProbes.maximumInitialProbeRank))
        } else {
            next = outageBeganAt + step * (1 + before)
        }
        for (node, view) in peerReports where isFresh(view, now) && view.downSince != nil {
            guard let probe = view.lastProbe else { continue }
            let rank = peerReports.count { $0.key < node && isFresh($0.value, now) && $0.value.downSince != nil }
            let its = rank + (me < node ? 1 : 0)
            let distance = (before - its + count) % count
            next = max(next, probe + step * distance + (distance > 1 ? UpstreamProbes.missedTurnGrace : .zero))
        }
        // After a rejected login this node probes rarely. Peers that probe more often must not postpone its turn forever.
        if probeInterval > UpstreamProbes.longProbeInterval {
            next = min(next, (lastProbeAt ?? outageBeganAt) + step * (count + 1))
        }
        next = max(next, earliestProbeAt ?? next, idleProbeAt ?? next)
        return min(next, outOfTurnProbeAt ?? next)
    }

    private func isFresh(_ view: NodeReport, _ now: Instant) -> Bool {
        now - view.receivedAt < UpstreamProbes.reportLifetime
    }

    /// The sorted names of the peers that have had a reply from the upstream since this node's outage began.
    func workingPeers(since: Instant, at now: Instant) -> [String] {
        guard now - since >= UpstreamProbes.localFaultThreshold else { return [] }
        return peerReports.filter { isFresh($1, now) && $1.hasWorked(since: since) }.keys.sorted()
    }

    /// Like `workingPeers`, but also counts a live peer that has been idle since, and so has reported nothing new.
    func hasWorkingPeer(since: Instant) -> Bool {
        liveNodeNames.contains { peerReports[$0]?.hasWorked(since: since) == true }
    }

    // MARK: Gossip

    mutating func publish(_ view: NodeReport, at now: Instant) -> [UInt8]? {
        let silence = publishedAt.map { now - $0 } ?? .days(1)
        // Contacts with a healthy upstream are published only for peers that have trouble with it.
        let isDue =
            view.downSince == nil
            ? silence >= UpstreamProbes.urgentPublishInterval
                && view.lastContact.map { $0 > publishedAt ?? Instant(nanoseconds: .min) } ?? false
                && (isWatchedByPeer || peerReports.values.contains { isFresh($0, now) && $0.downSince != nil })
            : silence >= UpstreamProbes.publishInterval
        guard hasChanged || isDue else { return nil }
        hasChanged = false
        publishedAt = now
        sequence &+= 1
        return view.encoded(sequence: sequence, at: now)
    }

    mutating func applyGossip(from node: String, value: [UInt8], at now: Instant) -> NodeReport? {
        guard node != me, encodedPeerReports[node] != value,
            encodedPeerReports[node] != nil || encodedPeerReports.count < UpstreamProbes.maximumPeers,
            let view = NodeReport(value, at: now)
        else { return nil }
        encodedPeerReports[node] = value
        peerReports[node] = view
        return view
    }
}

extension UpstreamProbes.NodeReport {
    private static let version: UInt8 = 1
    private static let maximumBytes = 512

    /// Times are encoded as ages in milliseconds, because the monotonic clocks of different machines are unrelated.
    fileprivate func encoded(sequence: UInt8, at now: Instant) -> [UInt8] {
        var writer = ByteWriter(reserving: 32)
        writer.write(Self.version)
        writer.write(sequence)
        for instant in [downSince, lastContact, lastProbe] {
            writer.writeVarint(instant.map { UInt64(max(0, (now - $0).milliseconds)) + 1 } ?? 0)
        }
        writer.write(stage?.rawValue ?? .max)
        writer.writeString(reason.utf8.characterSafePrefix(UpstreamProbes.maximumReasonLength))
        return writer.bytes
    }

    fileprivate init?(_ value: [UInt8], at now: Instant) {
        guard value.count <= Self.maximumBytes else { return nil }
        var reader = ByteReader(value)
        do {
            guard try reader.read(UInt8.self) == Self.version else { return nil }
            _ = try reader.read(UInt8.self)
            func instant(_ age: UInt64) -> Instant? {
                age == 0 ? nil : now + .milliseconds(-Int64(clamping: min(age - 1, 1 << 40)))
            }
            receivedAt = now
            downSince = instant(try reader.readVarint())
            lastContact = instant(try reader.readVarint())
            lastProbe = instant(try reader.readVarint())
            stage = Stage(rawValue: try reader.read(UInt8.self))
            reason = try reader.readText()
        } catch {
            return nil
        }
    }
}
