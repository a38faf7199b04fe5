import Journal
import Primitives
import TestSupport
import Testing

@testable import Cluster

@Suite("the wire format", .timeLimited)
struct WireTests {
    static let a = ReplicaID(node: "a", disk: DiskID(ULID(high: 1, low: 2)))
    static let b = ReplicaID(node: "b", disk: DiskID(ULID(high: 3, low: 4)))
    static let journal = JournalID(ULID(high: 5, low: .max))

    static let messages: [Message] = {
        let item = JournalEpoch(journal, 7)
        let digest = GossipDigest(node: a, incarnation: 9, version: 10)
        let delta = GossipDelta(
            node: b, incarnation: 1, version: 2, records: [GossipRecord(key: "zone", version: 2, value: [1, 2, 3])])
        let offer = ClaimAnswers.CopyState(journal: journal, epoch: 3, lastEpoch: 2, end: 1 << 40, isUndamaged: false)
        let request = ClaimRequest(
            sentAt: Instant(nanoseconds: -5),
            items: [ClaimRequest.Item(journal: journal, epoch: 4, lease: .seconds(2))])
        var refusing = HeartbeatReply(
            sentAt: Instant(nanoseconds: 2), digest: [], deltas: [], renewedLeases: [], lostLeases: [])
        var reporting = refusing
        refusing.unwantedCopies = [journal, journal]
        let mark = ProgressMark(incarnation: 1 << 41, step: .max)
        reporting.progress = ProgressReport(
            lastMarksOfRuns: [.zero, mark], highestLostMark: mark,
            uncheckedVotes: [UncheckedVote(journal: journal, incarnation: 3, highestLostMark: mark)],
            lastSeenReceiverMark: mark)
        return [
            .pulse(Heartbeat(sentAt: Instant(nanoseconds: 1), digest: [digest, digest], renewals: [item])),
            .pulseReply(refusing), .pulseReply(reporting),
            .pulseReply(
                HeartbeatReply(
                    sentAt: Instant(nanoseconds: 2), digest: [digest], deltas: [delta], renewedLeases: [item],
                    lostLeases: [HeartbeatReply.LostLease(journal: journal, epoch: 1, promisedEpoch: 2)])),
            .append(
                Append(
                    journal: journal, epoch: 7, lease: .milliseconds(500), previousOffset: 10, previousEpoch: 6,
                    committedOffset: 9, ownerEnd: 200, bytes: Array(0...199))),
            .durable(Durable(journal: journal, epoch: 1 << 62 - 1, end: 1 << 62 - 1)),
            .mismatch(Mismatch(journal: journal, epoch: 1, end: 2, retryOffset: 3, epochAtRetryOffset: 4)),
            .fenced(Fenced(journal: journal, epoch: 1, promisedEpoch: 2)),
            .buried(journal),
            .probe(request),
            .claim(request),
            .claimAnswers(
                ClaimAnswers(
                    sentAt: Instant(nanoseconds: 3),
                    items: [
                        .wouldGrant(offer), .granted(offer),
                        .refused(journal, epoch: 1, promised: 2, expiresIn: .milliseconds(3)), .buried(journal),
                    ])),
            .fetch(Fetch(journal: journal, epoch: 1, previousOffset: 2, previousEpoch: 3)),
            .fetched(
                Fetched(
                    journal: journal, epoch: 1, offset: 2, lastEpoch: 3, end: 4, isUndamaged: true, bytes: [5, 6, 7])),
            .release([item, item]),
            .bury(journal, [a, b]),
            .lateOutcome(
                LateOutcome(
                    journal: journal, epoch: 1, message: MessageID(.zero), recipient: 2, outcome: [3])),
            .possibleAccepts(
                [MessageFingerprint(.key, high: 1, low: 2), MessageFingerprint(.content, high: 0, low: 0)], by: b),
            .findKey(MessageFingerprint(.key, high: 3, low: .max)),
            .unknownKey(MessageFingerprint(.key, high: .max, low: 4)),
            .taken(
                journal,
                [
                    ConfirmedAccept(
                        fingerprint: MessageFingerprint(.content, high: 1, low: 2),
                        id: MessageID(ULID(high: 3, low: 4)),
                        age: .milliseconds(5))
                ]),
            .ask(Ask(id: ULID(high: 1, low: 1), timeout: .seconds(5), payload: [1])),
            .answer(Answer(id: ULID(high: 1, low: 1), part: 2, hasMore: true, payload: [])),
            .recordsDigest(
                RecordsDigest(heads: [.init(node: a, through: WallTime(milliseconds: 4))], afterKeyHash: .max)),
            .recordsDelta(
                RecordsDelta(
                    senderHeads: [.init(node: b, through: WallTime(milliseconds: 9))], afterKeyHash: nil,
                    upToKeyHash: 0,
                    records: [
                        ClusterRecord(
                            key: "drain/a", value: [1],
                            version: RecordVersion(wall: WallTime(milliseconds: 9), node: b),
                            expiry: WallTime(milliseconds: 99)),
                        ClusterRecord(
                            key: "drain/b", value: [], version: RecordVersion(wall: WallTime(milliseconds: 8), node: b),
                            expiry: nil),
                    ])),
            .store([1, 2, 3]),
            .notHere,
        ]
    }()

    static let hello = Hello(
        cluster: "c", from: a, toNode: "b", toDisk: b.disk, incarnation: 5, previousIncarnation: 4,
        address: "127.0.0.1:2526", protocols: 4...6, formats: 1...1, systemTime: WallTime(milliseconds: 1),
        release: Release("0.10.2"))

    @Test("releases compare by their numbers, and other text is none")
    func releases() {
        var random = SeededRandom(seed: 1)
        for _ in 0..<500 {
            let numbers = (0..<6).map { _ in Int.random(in: 0...12, using: &random) }
            let (a, b) = (numbers[..<3], numbers[3...])
            let releases = [a, b].compactMap { Release($0.map(String.init).joined(separator: ".")) }
            #expect((releases[0] < releases[1]) == a.lexicographicallyPrecedes(b))
            #expect(Release(releases[0].description) == releases[0])
        }
        for text in ["", "0.5", "0.5.0.1", "0..5", "0.5.x", "0.5.-1", "0.5.99999"] { #expect(Release(text) == nil) }
    }

    @Test("every message comes back as it was sent, one byte at a time")
    func roundTrip() throws {
        var reader = WireReader()
        var found: [WireReader.Item] = []
        for byte in try Wire.encode(Self.hello) + Self.messages.flatMap(Wire.encode) {
            [byte].withUnsafeBytes { reader.push($0) }
            while let item = try reader.next() { found.append(item) }
        }
        #expect(found == [.hello(Self.hello)] + Self.messages.map { .message($0) })
        #expect(reader.bufferedByteCount == 0)
    }

    @Test("a flipped bit anywhere ends the connection or waits, and never passes")
    func flips() throws {
        for message in Self.messages {
            let bytes = try Wire.encode(message)
            for index in bytes.indices {
                var damaged = bytes
                damaged[index] ^= 0x10
                var reader = WireReader()
                damaged.withUnsafeBytes { reader.push($0) }
                let item = try? reader.next()
                #expect(item == nil || item == .some(nil))
            }
        }
    }

    @Test("bodies of rubbish under a good checksum are read or refused, never trapped on")
    func rubbish() throws {
        var random = SeededRandom(seed: 1)
        for _ in 0..<20_000 {
            var bytes = try Wire.encode(Self.messages[Int.random(in: 0..<Self.messages.count, using: &random)])
            for _ in 0..<Int.random(in: 1...4, using: &random) {
                let index = Int.random(in: 8..<bytes.count, using: &random)
                bytes[index] = UInt8.random(in: 0...255, using: &random)
            }
            if random.chance(0.3) { bytes.removeLast(Int.random(in: 0...(bytes.count - 9), using: &random)) }
            Self.seal(&bytes)
            var reader = WireReader()
            bytes.withUnsafeBytes { reader.push($0) }
            _ = try? reader.next()
        }
    }

    @Test("a length beyond the bound is refused before its bytes come")
    func bound() {
        var reader = WireReader()
        let header: [UInt8] = [0xff, 0xff, 0xff, 0x7f, 0, 0, 0, 0, 1]
        header.withUnsafeBytes { reader.push($0) }
        #expect(throws: MalformedBytes.self) { try reader.next() }
        #expect(throws: MalformedBytes.self) { try reader.next() }
    }

    @Test("the longest message is read, and a longer one is not encoded")
    func longest() throws {
        // Four bytes of the body are the length of the string.
        let longest = Message.store([UInt8](repeating: 1, count: Wire.maximumBody - 4))
        var reader = WireReader()
        try Wire.encode(longest).withUnsafeBytes { reader.push($0) }
        let isRead = try reader.next() == .message(longest)
        #expect(isRead)
        #expect(throws: EncodingTooLong(length: Wire.maximumBody + 1, limit: Wire.maximumBody)) {
            try Wire.encode(.store([UInt8](repeating: 1, count: Wire.maximumBody - 3))).count
        }
    }

    @Test("an epoch or offset that would overflow is a protocol error", arguments: [1 << 62, UInt64.max])
    func counters(_ number: UInt64) throws {
        let append = Append(
            journal: Self.journal, epoch: 1, lease: .seconds(2), previousOffset: number, previousEpoch: 1,
            committedOffset: 0,
            ownerEnd: 0, bytes: [])
        for message in [
            Message.append(append), .fenced(Fenced(journal: Self.journal, epoch: 1, promisedEpoch: number)),
        ] {
            var reader = WireReader()
            try Wire.encode(message).withUnsafeBytes { reader.push($0) }
            #expect(throws: MalformedBytes.self) { try reader.next() }
        }
    }

    @Test("a greeting to a peer that gave a very long name can be encoded and read")
    func longGreeting() throws {
        var hello = Self.hello
        hello.toNode = String(repeating: "n", count: Wire.maximumBody)
        var reader = WireReader()
        Wire.encode(hello).withUnsafeBytes { reader.push($0) }
        #expect(try reader.next() != nil)
    }

    @Test("fields that a newer version adds at the end are skipped")
    func newerFields() throws {
        var bytes = try Wire.encode(.buried(Self.journal)) + [1, 2, 3]
        Self.seal(&bytes)
        var reader = WireReader()
        bytes.withUnsafeBytes { reader.push($0) }
        #expect(try reader.next() == .message(.buried(Self.journal)))
    }

    /// Makes length and checksum right.
    static func seal(_ bytes: inout [UInt8]) {
        var checksum = CRC32C()
        checksum.update(bytes[8...])
        withUnsafeBytes(of: UInt32(bytes.count - 9).littleEndian) { bytes.replaceSubrange(0..<4, with: $0) }
        withUnsafeBytes(of: checksum.value.littleEndian) { bytes.replaceSubrange(4..<8, with: $0) }
    }
}

@Suite("greetings", .timeLimited)
struct AcquaintancesTests {
    static func hello(_ change: (inout Hello) -> Void = { _ in }) -> Hello {
        var hello = WireTests.hello
        change(&hello)
        return hello
    }

    static func refusal(_ hello: Hello, live: [ReplicaID] = [], after earlier: [Hello] = []) -> HelloValidator.Refusal?
    {
        var acquaintances = HelloValidator(me: WireTests.b, cluster: "c", protocols: 4...7)
        do {
            for earlier in earlier { try acquaintances.accept(earlier, live: []) }
            try acquaintances.accept(hello, live: live)
            return nil
        } catch {
            return error
        }
    }

    @Test("who may greet")
    func refusals() {
        #expect(Self.refusal(Self.hello()) == nil)
        #expect(Self.refusal(Self.hello { $0.toDisk = nil }) == nil)
        #expect(Self.refusal(Self.hello { $0.cluster = "d" }) == .otherCluster("d"))
        #expect(Self.refusal(Self.hello { $0.toNode = "c" }) == .notHere)
        #expect(Self.refusal(Self.hello { $0.toDisk = WireTests.a.disk }) == .notHere)
        #expect(Self.refusal(Self.hello { $0.from = WireTests.b }) == .ourselves)
        #expect(Self.refusal(Self.hello { $0.protocols = 8...9 }) == .noSharedProtocol(8...9))
        #expect(Self.refusal(Self.hello { $0.protocols = 5...6 }) == .otherVersion(5...6))
        let other = ReplicaID(node: "a", disk: DiskID(ULID(high: 8, low: 8)))
        #expect(Self.refusal(Self.hello(), live: [other]) == .nameTaken(by: other))
        #expect(Self.refusal(Self.hello { $0.incarnation = 3 }, after: [Self.hello()]) == .olderProcess(known: 5))
        let rolledBack = Self.hello {
            $0.incarnation = 9
            $0.previousIncarnation = 2
        }
        #expect(Self.refusal(rolledBack, after: [Self.hello()]) == nil, "it repairs its disk by itself")
        let next = Self.hello {
            $0.incarnation = 9
            $0.previousIncarnation = 5
        }
        #expect(Self.refusal(next, after: [Self.hello()]) == nil)
    }

    @Test("the newest protocol that both know is spoken")
    func versions() {
        #expect(Self.hello().sharedProtocol(with: 5...7) == 6)
        #expect(Self.hello().sharedProtocol(with: 4...5) == 5)
        #expect(Self.hello().sharedProtocol(with: 7...9) == nil)
    }
}
