internal import EventLoop
internal import HistoryRecording
internal import MailHistory
internal import Node
internal import Platform
internal import Primitives

/// Connects the `HistoryFollower` to the node.
struct HistoryHost: HistoryGateway {
    private let host: NodeHost
    private let endsAtStart: [JournalID: UInt64]

    /// Call this on the loop, at start-up. Commit offsets are not stored, so each is 0 until the journal has an owner again.
    init(_ host: NodeHost) {
        self.host = host
        endsAtStart = host.withNode { $0.journalEnds }
    }

    func liveJournals() -> [LiveJournal]? {
        let answer = Mailbox<[LiveJournal]>()
        host.loop.post { _ in answer.put(host.withNode { $0.liveJournals(endsAtStart: endsAtStart) }) }
        var batch: [[LiveJournal]] = []
        // Wait with a timeout, because the loop may have stopped.
        _ = answer.receive(into: &batch, within: 2)
        return batch.first
    }

    func restorePastDeliveries(_ deliveries: [(address: [UInt8], at: WallTime)]) {
        host.loop.post { _ in
            host.withNode { node in
                for (address, time) in deliveries { node.restorePastDelivery(to: address, at: time) }
            }
        }
    }

    func recordPastDeliveries(from senders: Set<DeliveredSender>) {
        guard !senders.isEmpty else { return }
        host.loop.post { _ in
            host.withNode { node in
                for sender in senders {
                    node.recordPastDelivery(from: Array(sender.address.utf8), user: sender.user, by: sender.upstream)
                }
            }
        }
    }
}

extension Node {
    fileprivate func liveJournals(endsAtStart: [JournalID: UInt64]) -> [LiveJournal] {
        let (ends, now) = (journalEnds, Clock.instant())
        return committedJournals.map { id, committed in
            let end = ends[id] ?? 0
            let possible = committed == 0 ? min(end, endsAtStart[id] ?? 0) : hasOwner(id, at: now) ? committed : end
            return LiveJournal(id: id, committed: committed, possiblyCommitted: possible)
        }
    }
}
