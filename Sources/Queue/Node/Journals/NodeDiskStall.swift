internal import Cluster
internal import Primitives

/// A node whose disk has stalled withdraws: it stops delivering and gives up its journals, provided that other nodes can take
/// them. It rejoins when the disk works again (`protocol.md`, 'Slow and stalled disks').
extension Node {
    /// The gossip key for a disk's condition: `stalled`, or a slow disk's wait in milliseconds. Empty or absent otherwise.
    package static let diskWaitKey = "disk-wait"
    package static let diskStalled = "stalled"

    mutating func watchDisks(_ now: Now, _ effects: inout [NodeEffect]) {
        let limit = DiskWatch.stallLimit(lease: configuration.lease)
        let wasStalled = storage.watch.isStalled
        storage.watch.sample(
            isPending: cluster.isWaitingForDisk(), interval: cluster.settings.pulseInterval, limit: limit,
            at: now.instant)
        if storage.watch.isStalled != wasStalled { effects.append(.note(wasStalled ? .diskResumed : .diskStalled)) }
        announceDiskWait()

        var disks = diskConditions(limit: limit, now)
        disks.isWithdrawn = shouldWithdraw(stalled: disks.stalled, limit: limit, now)
        cluster.adapt(to: disks)
        if !disks.stalled.isEmpty || !storage.stalledSince.isEmpty {
            let known = storage.stalledSince
            storage.stalledSince = Dictionary(
                uniqueKeysWithValues: disks.stalled.map { ($0, known[$0] ?? now.instant) })
        }
        if disks.isWithdrawn, state == .serving {
            state = .stalled
            stopTakingWork(now, &effects)
            interruptBeforeDot(&effects)
        } else if !disks.isWithdrawn, state == .stalled {
            serveAgain(now, &effects)
        }
    }

    private mutating func announceDiskWait() {
        let text =
            storage.watch.isStalled ? Node.diskStalled : storage.watch.expectedWait.map { "\($0.milliseconds)" } ?? ""
        guard text != storage.announcedWait else { return }
        storage.announcedWait = text
        cluster.describe(Node.diskWaitKey, Array(text.utf8))
    }

    private func diskConditions(limit: Duration, _ now: Now) -> DiskConditions {
        var disks = DiskConditions()
        if storage.watch.isStalled { disks.stalled.insert(configuration.replica) }
        disks.ownWait = storage.watch.expectedWait ?? .zero
        disks.longestWait = disks.ownWait
        for peer in peers.alive {
            guard let text = text(Node.diskWaitKey, of: peer) else { continue }
            if text == Node.diskStalled {
                disks.stalled.insert(peer)
            } else if let wait = UInt32(text) {
                disks.longestWait = max(disks.longestWait, min(.milliseconds(wait), limit))
            }
        }
        return disks
    }

    private func shouldWithdraw(stalled: Set<ReplicaID>, limit: Duration, _ now: Now) -> Bool {
        guard let lastStalled = storage.watch.lastStalled else { return false }
        if cluster.settings.disks.isWithdrawn {
            // Replication resumes before the node rejoins, and tests the disk: if writes stall again, the node stays withdrawn.
            if now.instant - lastStalled >= configuration.lease, storage.watch.waited == .zero { return false }
        } else if storage.watch.silent < limit + configuration.lease {
            // Wait one more lease: if the storage is shared, the other nodes announce their stalls by then, and no node withdraws.
            return false
        }
        let working = peers.alive.subtracting(stalled)
        return configuration.replicas > 1 && working.count > configuration.replicas / 2
            && !working.allSatisfy { isLeaving($0) }
    }

    var diskProblem: Problem? {
        let remedy = "check the disk: iostat -x 5; dmesg"
        if storage.watch.isStalled || state == .stalled {
            return Problem(
                .diskStalled, severity: .degraded,
                summary: storage.watch.isStalled
                    ? "the disk has completed no write for \(storage.watch.silent.short)"
                    : "the disk was stalled and has not yet proved that it works",
                effect: "the node accepts no mail (451) and stores no copies",
                baton: state == .stalled
                    ? "leaves its journals to the other nodes, and rejoins when the disk works again"
                    : "hands its journals over if enough other nodes have working disks, and otherwise waits for the disk",
                you: remedy)
        }
        return storage.watch.slowWait.map { wait in
            Problem(
                .diskSlow, severity: .warning, summary: "writes to the disk take \(wait.short) or more",
                effect: "mail is accepted and delivered more slowly whenever a commit needs this disk",
                baton: "commits on the fastest majority of disks, and allows more time for takeovers", you: remedy)
        }
    }
}
