internal import EventLoop
internal import EventStore
internal import Node
package import Primitives
internal import Synchronization

extension NodeHost: EventGateway {
    package var reportingUpstreams: Set<String> { eventSettings.withLock { $0.reportingUpstreams } }

    package func journalsToCollect() async -> [(id: JournalID, epoch: UInt64, range: Range<UInt64>)] {
        await loop.perform { [self] in
            eventHost.syncWebhookSenders()
            return isStopped ? [] : withNode { $0.journalsToCollect() }
        }
    }

    package func eventNoteEnds() async -> [JournalID: UInt64] {
        await loop.perform { self.withNode { $0.eventNoteEnds(at: Clock.now()) } }
    }

    package func markCollected(_ journal: JournalID, upTo offset: UInt64) {
        let collected = min(offset, notedResponses.firstNeededOffset(in: journal))
        loop.post { _ in self.feed(.eventsCollected(journal, upTo: collected)) }
    }

    package func reportUnreadable(_ journal: JournalID, from offset: UInt64, reason: String) async {
        // Acknowledged reports must not be skipped if another node can read them.
        await loop.perform { [self] in
            let notesEnd = withNode { $0.eventNoteEnds(at: Clock.now())[journal] }
            if notesEnd ?? 0 > offset { feed(.unreadable(journal, nil, reason: reason)) }
        }
    }
}
