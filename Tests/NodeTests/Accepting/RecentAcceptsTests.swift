import Journal
import Primitives
import TestSupport
import Testing

@testable import Node

@Suite(.timeLimited)
struct RecentAcceptsTests {
    @Test("a key outlasts the replacement of its journal's copy only if it is committed", arguments: [true, false])
    func cut(isCommitted: Bool) {
        let (key, now) = (MessageFingerprint(.key, high: 1, low: 2), Instant(nanoseconds: 0))
        let (id, journal) = (MessageID(ULID(high: 3, low: 4)), JournalID(ULID(high: 5, low: 6)))
        var accepts = RecentAccepts()
        accepts.addDeduplicationEntry(.init(fingerprint: key, id: id, journal: journal, endOffset: 1000, at: now))
        if isCommitted {
            accepts.addDeduplicationEntry(
                .init(fingerprint: key, id: id, journal: journal, endOffset: 0, at: now, isKnownCommitted: true))
        }
        accepts.truncate(journal, to: 0)
        #expect(accepts.originalAccept(key, at: now)?.id == (isCommitted ? id : nil))
    }
}
