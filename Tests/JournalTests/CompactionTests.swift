import Journal
import Primitives
import TestSupport
import Testing

@Suite("Compaction", .timeLimited)
struct CompactionTests {
    /// A journal that ends with a checkpoint, with the offsets of the frames that must stay.
    private struct Sample {
        var recorded = RecordedJournal()
        var kept: Set<UInt64> = []
        var retained: [MessageID] = []

        init(seed: UInt64) {
            var random = RandomRecords(seed: seed)
            append(random.record(.open), isKept: true)
            var accepted: [(id: MessageID, isKept: Bool)] = []
            for _ in 0..<40 {
                switch Int.random(in: 0...5, using: &random.random) {
                case 0:
                    recorded.epoch += 1
                    append(random.record(.takeover), isKept: true)
                case 1: append(random.record(.abort), isKept: false)
                case 2, 3: accepted.append(accept(&random))
                default:
                    guard let (id, isKept) = accepted.randomElement(using: &random.random) else { continue }
                    append(
                        .hold(CommandRecord(message: id, time: WallTime(milliseconds: 1), issuedBy: "x")),
                        isKept: isKept)
                }
            }
            append(.checkpoint(retained: retained), isKept: true)
        }

        private mutating func accept(_ random: inout RandomRecords) -> (MessageID, Bool) {
            var accept = random.accept(inline: true)
            accept.id = MessageID(ULID(high: 1, low: UInt64(recorded.bytes.count)))
            let isKept = random.random.chance(0.3)
            if random.random.chance(0.3) {
                append(.body(StreamID(1), [1, 2, 3]), isKept: isKept)
                accept.content = .pieces(
                    StreamID(1), [ContentPiece(offset: UInt64(recorded.bytes.count - 3), byteCount: 3)])
            }
            if isKept { retained.append(accept.id) }
            append(.accept(accept), isKept: isKept)
            return (accept.id, isKept)
        }

        private mutating func append(_ record: Record, isKept: Bool) {
            if isKept { kept.insert(UInt64(recorded.bytes.count)) }
            recorded.append(record)
        }

        var checkpoint: Range<UInt64> { recorded.offsets[recorded.offsets.count - 2]..<UInt64(recorded.bytes.count) }

        func plan(_ bytes: [UInt8]) throws -> CompactionPlan {
            try CompactionPlan(
                testJournal, checkpoint: checkpoint, read: { Array(bytes.dropFirst(Int($0)).prefix($1)) })
        }

        /// The journal's offsets after compaction, with zeros in the gaps.
        func compacted() throws -> [UInt8] {
            var bytes = recorded.bytes
            for gap in try plan(bytes).gaps {
                let zeros = [UInt8](repeating: 0, count: gap.range.count - FrameHeader.size)
                bytes.replaceSubrange(
                    Int(gap.range.lowerBound)..<Int(gap.range.upperBound), with: gap.frame(of: testJournal) + zeros)
            }
            return bytes
        }
    }

    @Test("exactly the frames of listed messages and of the journal itself stay, unchanged and in their epochs")
    func keepsListed() throws {
        for seed in 0..<UInt64(100) {
            let sample = Sample(seed: seed)
            let (before, after) = (try scan(sample.recorded.bytes), try scan(try sample.compacted(), window: 64))
            #expect(after.result == before.result, "seed \(seed)")
            let stayed = after.frames.filter { $0.record != .gap }
            #expect(stayed == before.frames.filter { sample.kept.contains($0.offset) }, "seed \(seed)")
            #expect(try sample.plan(try sample.compacted()).gaps == sample.plan(sample.recorded.bytes).gaps)
        }
    }

    /// Found by the simulator: after a bit flipped in the checkpoint, a single node sent the bounce again.
    @Test("the end of a finished bounce stays as long as the outcome that accepts it")
    func finishedBounce() throws {
        var random = RandomRecords(seed: 3)
        let (message, bounce) = (random.accept(inline: true), random.accept(inline: true))
        var outcome = OutcomeRecord(
            message: message.id, attempt: 1, time: message.time, upstream: "", remoteEndpoint: "", results: [])
        outcome.notice = bounce
        var sample = Sample(seed: 1)
        sample.recorded = RecordedJournal()
        sample.recorded.append(.accept(message))
        sample.recorded.append(.outcome(outcome))
        sample.recorded.append(.cancel(CommandRecord(message: bounce.id, time: bounce.time, issuedBy: "x")))
        sample.recorded.append(.checkpoint(retained: [message.id]))
        #expect(try sample.plan(sample.recorded.bytes).gaps.isEmpty)
    }

    @Test("a copy with a damaged frame is not compacted")
    func refusesDamage() {
        var random = SeededRandom(seed: 1)
        for seed in 0..<UInt64(100) {
            let sample = Sample(seed: seed)
            var bytes = sample.recorded.bytes
            bytes[Int.random(in: bytes.indices, using: &random)] ^= 0x10
            #expect(throws: CompactionError.self, "seed \(seed)") { try sample.plan(bytes) }
        }
    }

    @Test("salvage does not report dropped messages as lost, or accept them again")
    func salvage() throws {
        var random = RandomRecords(seed: 3)
        var (dropped, notice) = (random.accept(inline: true), random.accept(inline: true))
        (dropped.recipients, notice.recipients) = ([[1]], [[2]])
        notice.id = MessageID(ULID(high: 7, low: 7))
        var warning = OutcomeRecord(
            message: MessageID(ULID(high: 8, low: 8)), attempt: 1, time: WallTime(milliseconds: 1), upstream: "",
            remoteEndpoint: "", results: [RecipientResult(recipientIndex: 0, status: .deferred)])
        warning.notice = notice
        var recorded = RecordedJournal()
        for record in [.accept(dropped), .outcome(warning), Record.checkpoint(retained: [notice.id])] {
            recorded.append(record)
        }
        let scanned = try scan(recorded.bytes)
        var salvage = Salvage()
        for frame in scanned.frames { salvage.add(frame) }
        let report = salvage.finish(scanned.result, tail: .torn)
        #expect(report.messagesWithLostAccept.isEmpty && report.messages.map(\.accept.id) == [notice.id])
    }

    @Test("a layout is read back from either table, and never from damaged ones")
    func tables() throws {
        var random = SeededRandom(seed: 2)
        for seed in 0..<UInt64(100) {
            let sample = Sample(seed: seed)
            let layout = JournalLayout(
                omitting: try sample.plan(sample.recorded.bytes).gaps, tail: sample.checkpoint.upperBound)
            var file = [UInt8](repeating: 0, count: Int(layout.uncompactedFilePosition))
            func read(as journal: JournalID = testJournal) -> JournalLayout {
                JournalLayout(of: journal, size: UInt64(file.count)) { Array(file.dropFirst(Int($0)).prefix($1)) }
            }
            var places: [Range<Int>] = []
            for position in layout.extentTablePositions {
                let table = layout.encodedExtentTable(of: testJournal, at: position)
                places.append(Int(position)..<Int(position) + table.count)
                file.replaceSubrange(places[places.count - 1], with: table)
            }
            #expect(read(as: JournalID(ULID(high: 9, low: 9))) == JournalLayout())
            #expect(layout.endOffset(ofFile: layout.uncompactedFilePosition + 5) == layout.compactedEndOffset + 5)
            for place in places.shuffled(using: &random) {
                #expect(read() == layout, "seed \(seed)")
                file[Int.random(in: place, using: &random)] ^= UInt8.random(in: 1...255, using: &random)
            }
            #expect(read() == JournalLayout(), "seed \(seed)")
        }
    }
}
