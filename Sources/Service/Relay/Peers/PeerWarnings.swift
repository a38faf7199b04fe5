internal import Cluster
internal import Migration
internal import Primitives

/// Remembers recent warnings about peers, so that each is logged at most once a minute.
struct PeerWarnings {
    static let minimumLogInterval = Duration.seconds(60)
    /// How many distinct warnings are remembered. Further ones are not logged.
    static let maximumEntries = 256

    private struct Key: Hashable {
        let peerName: String
        let topic: String
    }

    private struct Entry {
        var reason: String
        var remedy: String
        var cause: Hello.RefusalCause
        var loggedAt: Instant
        var lastOccurredAt: WallTime
    }

    private var entries: [Key: Entry] = [:]

    /// Records an occurrence, and returns whether to log it: true unless it was logged in the last minute.
    mutating func recordOccurrence(
        about: String, _ what: String, _ reason: String, remedy: String, _ cause: Hello.RefusalCause, _ now: Now
    ) -> Bool {
        let key = Key(peerName: about, topic: what)
        if let known = entries[key], now.instant - known.loggedAt < PeerWarnings.minimumLogInterval {
            entries[key] = Entry(
                reason: reason, remedy: remedy, cause: cause, loggedAt: known.loggedAt, lastOccurredAt: now.wall)
            return false
        }
        if entries.count >= PeerWarnings.maximumEntries {
            entries = entries.filter { now.instant - $0.value.loggedAt < PeerWarnings.minimumLogInterval }
            guard entries.count < PeerWarnings.maximumEntries else { return false }
        }
        entries[key] = Entry(
            reason: reason, remedy: remedy, cause: cause, loggedAt: now.instant, lastOccurredAt: now.wall)
        return true
    }

    /// The remembered warnings, newest first.
    var recentRefusals: [PeerRefusal] {
        entries.map {
            PeerRefusal(
                peerName: $0.peerName, reason: $1.reason, remedy: $1.remedy, cause: $1.cause,
                lastOccurredAt: $1.lastOccurredAt)
        }
        .sorted { ($1.lastOccurredAt, $0.peerName, $0.reason) < ($0.lastOccurredAt, $1.peerName, $1.reason) }
    }
}

extension Peers {
    static let secretMismatchRemedy =
        "put the same secret first in cluster.secretFiles on all nodes, then: systemctl reload baton"
    static let clusterNameMismatchRemedy = "give all nodes the same cluster.name"
    private static let newDiskRemedy =
        "stop it; it can rejoin only with an empty data directory. The others have its mail, unless you accepted "
        + "a loss: only then rescue it with baton journal export OUT"

    static func remedy(for refusal: HelloValidator.Refusal) -> String {
        switch refusal {
        case .otherCluster: clusterNameMismatchRemedy
        case .forgotten: newDiskRemedy
        // The original and its copy refuse each other, so neither can be named as the one to stop.
        case .ourselves, .olderProcess: "stop the process that uses the copied data directory"
        case .clone: "stop the refused process, and give it an empty data directory"
        case .tooOld:
            "stop all nodes of that release; on each, install this one and run baton cluster finalize \(Migration.version)"
        case .noSharedProtocol: "install the same version on both nodes"
        case .nameTaken: "give one of them a unique node.name"
        case .notHere, .otherVersion: ""
        }
    }

    func cause(of refusal: HelloValidator.Refusal, _ hello: Hello) -> Hello.RefusalCause {
        switch refusal {
        case .nameTaken: .nameTaken
        // Only the disk id differs. If the node name differed, the address would be wrong, which the operator must be told.
        case .notHere where hello.toNode == settings.localReplica.node: .otherDisk
        default: .other
        }
    }

    /// Describes a refusal. Both nodes log the text, so it names them instead of saying 'we' or 'you'.
    func describe(for refusal: HelloValidator.Refusal, _ hello: Hello) -> String {
        let (me, them) = (settings.localReplica.node, hello.from.node)
        return switch refusal {
        case .otherCluster(let theirs):
            "node \(them) belongs to cluster '\(theirs)', node \(me) to cluster '\(settings.cluster)'"
        case .ourselves: "another process is using a copy of the data directory of node \(me): stop one of them"
        case .notHere where hello.toNode == me:
            "node \(me) has a different disk from the one that node \(them) expects"
        case .notHere: "node \(them) expects node \(hello.toNode) at the address of node \(me)"
        case .olderProcess:
            "a newer process of node \(them) has already connected to node "
                + "\(me): is a copy of its data directory in use?"
        case .clone:
            "node \(them) is already connected to node \(me) from another address: is a copy of its data directory in use?"
        case .forgotten:
            "node \(them) was removed (baton node forget) and its copies replaced: give it an empty data directory"
        case .nameTaken:
            "two nodes with different data directories are named \(them): rename the newer one"
        case .tooOld:
            "node \(me) refuses node \(them), whose release is too old: "
                + "upgrade it to \(Release.oldestPeer) or later"
        case .noSharedProtocol(let theirs):
            "node \(them) supports protocol versions \(theirs.lowerBound) to "
                + "\(theirs.upperBound), node \(me) \(helloValidator.protocols.lowerBound) to "
                + "\(helloValidator.protocols.upperBound): upgrade the older one"
        case .otherVersion(let theirs):
            "node \(them) writes version \(theirs.lowerBound), node \(me) version "
                + "\(helloValidator.protocols.lowerBound): the node with the lower version switches and reconnects"
        }
    }
}

extension PeerDeathDetector.DisconnectReason {
    var displayText: String {
        switch self {
        case .endOfFile: "the peer closed the connection"
        case .reset: "the peer reset the connection"
        case .closedByUs: "this node closed the connection"
        case .timedOut: "the peer stopped responding"
        }
    }
}
