import Journal
import Primitives
import TestSupport
import Testing

@testable import Node

@Suite("messages in the queue, by their ids", .timeLimited)
struct MessageIndexTests {
    private let now = Now(instant: Instant(nanoseconds: 0), wall: WallTime(milliseconds: 1_790_000_000_000))

    private func message(_ id: MessageID, to recipients: [String] = ["ann@example.net"]) -> Message {
        let record = AcceptRecord(
            id: id, time: now.wall, reversePath: nil, recipients: recipients.map { Array($0.utf8) },
            content: .inline([]), size: 1)
        return Message(record, in: JournalID(.zero), runs: [ContentPiece(offset: 0, byteCount: 7)], at: now)
    }

    @Test("it finds what a dictionary finds, while messages come and go")
    func model() {
        var queue = MessageQueue()
        var known: [(id: MessageID, key: MessageKey)] = []
        var gone: [MessageID] = []
        var identifiers = ULIDGenerator(seed: 7)
        var random = SeededRandom(seed: 7)
        for step in 0..<30_000 {
            // Long queues build up and are worked off again.
            if known.isEmpty || random.fraction() < (step / 5000 % 2 == 0 ? 0.8 : 0.3) {
                // Many of one millisecond, whose ids follow each other.
                let id = MessageID(identifiers.next(at: now.wall + .milliseconds(Int64(step / 200))))
                known.append((id, queue.insert(message(id))))
            } else {
                let place = Int(random.fraction() * Double(known.count))
                known.swapAt(place, known.count - 1)
                let last = known.removeLast()
                #expect(queue.remove(last.key)?.id == last.id)
                gone.append(last.id)
            }
        }
        #expect(known.count > 1000 && gone.count > 1000 && queue.count == known.count)
        #expect(known.allSatisfy { queue.key(of: $0.id) == $0.key })
        #expect(gone.allSatisfy { queue.key(of: $0) == nil })
    }

    @Test("an id that comes again stands for the later message")
    func again() {
        var queue = MessageQueue()
        let id = MessageID(ULID(high: 1, low: 1))
        let first = queue.insert(message(id))
        let second = queue.insert(message(id))
        #expect(queue.key(of: id) == second)
        _ = queue.remove(first)
        #expect(queue.key(of: id) == second)
        _ = queue.remove(second)
        #expect(queue.key(of: id) == nil)
    }

    @Test("a message has as many recipients as its envelope, and each is changed where it stands")
    func recipients() {
        for count in [0, 1, 2, 5] {
            var message = message(MessageID(.zero), to: (0..<count).map { "\($0)@example.net" })
            for index in message.recipients.indices { message.recipients[index].tries = UInt32(index + 1) }
            #expect(message.recipients.map(\.tries) == (0..<count).map { UInt32($0 + 1) })
            #expect(message.recipients.map(\.address.description) == (0..<count).map { "\($0)@example.net" })
        }
    }

    @Test("a million messages fit into what the documents say")
    func size() {
        #expect(MemoryLayout<Message>.stride <= 264)
    }
}
