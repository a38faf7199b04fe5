internal import Journal
internal import Primitives

/// Decodes message bodies from untrusted bytes. No memory is reserved from a list's claimed count, so memory use stays
/// proportional to the input.
extension Message {
    init(kind: MessageKind, from reader: inout ByteReader) throws(MalformedBytes) {
        switch kind {
        case .pulse:
            self = .pulse(
                Heartbeat(
                    sentAt: try reader.readInstant(),
                    digest: try reader.readList { reader throws(MalformedBytes) in try reader.readDigest() },
                    renewals: try reader.readList { reader throws(MalformedBytes) in try reader.readJournalEpoch() }))
        case .pulseReply: self = .pulseReply(try reader.readHeartbeatReply())
        case .append: self = .append(try reader.readAppend())
        case .durable:
            let (journal, epoch, end) = try reader.readJournalAndTwoNumbers()
            self = .durable(Durable(journal: journal, epoch: epoch, end: end))
        case .mismatch:
            let (journal, epoch, end) = try reader.readJournalAndTwoNumbers()
            self = .mismatch(
                Mismatch(
                    journal: journal, epoch: epoch, end: end, retryOffset: try reader.readOffsetOrEpoch(),
                    epochAtRetryOffset: try reader.readOffsetOrEpoch()))
        case .fenced:
            let (journal, epoch, promised) = try reader.readJournalAndTwoNumbers()
            self = .fenced(Fenced(journal: journal, epoch: epoch, promisedEpoch: promised))
        case .buried: self = .buried(JournalID(try reader.readULID()))
        case .probe: self = .probe(try reader.readClaimRequest())
        case .claim: self = .claim(try reader.readClaimRequest())
        case .claimAnswers:
            self = .claimAnswers(
                ClaimAnswers(
                    sentAt: try reader.readInstant(),
                    items: try reader.readList { reader throws(MalformedBytes) in try reader.readClaimAnswer() }))
        case .fetch:
            let (journal, epoch, offset) = try reader.readJournalAndTwoNumbers()
            self = .fetch(
                Fetch(
                    journal: journal, epoch: epoch, previousOffset: offset,
                    previousEpoch: try reader.readOffsetOrEpoch()))
        case .fetched:
            let (journal, epoch, offset) = try reader.readJournalAndTwoNumbers()
            self = .fetched(
                Fetched(
                    journal: journal, epoch: epoch, offset: offset, lastEpoch: try reader.readOffsetOrEpoch(),
                    end: try reader.readOffsetOrEpoch(), isUndamaged: try reader.readFlag(),
                    bytes: try reader.readBytes()))
        case .release:
            self = .release(try reader.readList { reader throws(MalformedBytes) in try reader.readJournalEpoch() })
        case .bury:
            self = .bury(
                JournalID(try reader.readULID()),
                try reader.readList { reader throws(MalformedBytes) in try reader.readReplica() })
        case .lateOutcome:
            let (journal, epoch, recipient) = try reader.readJournalAndTwoNumbers()
            guard let recipient = UInt32(exactly: recipient) else { throw MalformedBytes("a recipient's number") }
            self = .lateOutcome(
                LateOutcome(
                    journal: journal, epoch: epoch, message: MessageID(try reader.readULID()), recipient: recipient,
                    outcome: try reader.readBytes()))
        case .possibleAccepts:
            let accepter = try reader.readReplica()
            self = .possibleAccepts(
                try reader.readList { reader throws(MalformedBytes) in try reader.readFingerprint() }, by: accepter)
        case .taken:
            self = .taken(
                JournalID(try reader.readULID()),
                try reader.readList { reader throws(MalformedBytes) in
                    ConfirmedAccept(
                        fingerprint: try reader.readFingerprint(), id: MessageID(try reader.readULID()),
                        age: try reader.readDuration())
                })
        case .findKey: self = .findKey(try reader.readFingerprint())
        case .unknownKey: self = .unknownKey(try reader.readFingerprint())
        case .ask:
            self = .ask(
                Ask(
                    id: try reader.readULID(), timeout: try reader.readDuration(), payload: try reader.readBytes()))
        case .answer:
            self = .answer(
                Answer(
                    id: try reader.readULID(), part: try reader.read(), hasMore: try reader.readFlag(),
                    payload: try reader.readBytes()))
        case .recordsDigest: self = .recordsDigest(try RecordsDigest(from: &reader))
        case .recordsDelta: self = .recordsDelta(try RecordsDelta(from: &reader))
        case .store: self = .store(try reader.readBytes())
        case .notHere: self = .notHere
        }
    }
}

extension ByteReader {
    mutating func readList<T>(
        _ read: (inout ByteReader) throws(MalformedBytes) -> T
    ) throws(MalformedBytes) -> [T] {
        let count = try readVarint()
        // Every item takes at least one byte.
        guard count <= UInt64(remaining) else { throw MalformedBytes("a list is longer than the message") }
        var items: [T] = []
        for _ in 0..<count { items.append(try read(&self)) }
        return items
    }

    mutating func readReplica() throws(MalformedBytes) -> ReplicaID {
        ReplicaID(node: try readText(), disk: DiskID(try readULID()))
    }

    fileprivate mutating func readInstant() throws(MalformedBytes) -> Instant {
        Instant(nanoseconds: try read())
    }

    mutating func readDuration() throws(MalformedBytes) -> Duration {
        let nanoseconds: Int64 = try read()
        guard nanoseconds >= 0 else { throw MalformedBytes("a negative duration") }
        return .nanoseconds(nanoseconds)
    }

    fileprivate mutating func readFlag() throws(MalformedBytes) -> Bool {
        let value: UInt8 = try read()
        guard value < 2 else { throw MalformedBytes("invalid boolean value") }
        return value == 1
    }

    fileprivate mutating func readJournalAndTwoNumbers() throws(MalformedBytes) -> (JournalID, UInt64, UInt64) {
        (JournalID(try readULID()), try readOffsetOrEpoch(), try readOffsetOrEpoch())
    }

    fileprivate mutating func readJournalEpoch() throws(MalformedBytes) -> JournalEpoch {
        JournalEpoch(JournalID(try readULID()), try readOffsetOrEpoch())
    }

    fileprivate mutating func readDigest() throws(MalformedBytes) -> GossipDigest {
        GossipDigest(node: try readReplica(), incarnation: try readVarint(), version: try readVarint())
    }

    fileprivate mutating func readDelta() throws(MalformedBytes) -> GossipDelta {
        GossipDelta(
            node: try readReplica(), incarnation: try readVarint(), version: try readVarint(),
            records: try readList { reader throws(MalformedBytes) in
                GossipRecord(
                    key: try reader.readText(), version: try reader.readVarint(), value: try reader.readBytes())
            })
    }

    fileprivate mutating func readHeartbeatReply() throws(MalformedBytes) -> HeartbeatReply {
        var reply = HeartbeatReply(
            sentAt: try readInstant(),
            digest: try readList { reader throws(MalformedBytes) in try reader.readDigest() },
            deltas: try readList { reader throws(MalformedBytes) in try reader.readDelta() },
            renewedLeases: try readList { reader throws(MalformedBytes) in try reader.readJournalEpoch() },
            lostLeases: try readList { reader throws(MalformedBytes) in
                let (journal, epoch, promised) = try reader.readJournalAndTwoNumbers()
                return HeartbeatReply.LostLease(journal: journal, epoch: epoch, promisedEpoch: promised)
            })
        if !isAtEnd {
            reply.unwantedCopies = try readList { reader throws(MalformedBytes) in JournalID(try reader.readULID()) }
        }
        if !isAtEnd { reply.progress = try readProgressReport() }
        return reply
    }

    fileprivate mutating func readAppend() throws(MalformedBytes) -> Append {
        Append(
            journal: JournalID(try readULID()), epoch: try readOffsetOrEpoch(), lease: try readDuration(),
            previousOffset: try readOffsetOrEpoch(), previousEpoch: try readOffsetOrEpoch(),
            committedOffset: try readOffsetOrEpoch(),
            ownerEnd: try readOffsetOrEpoch(), bytes: try readBytes())
    }

    fileprivate mutating func readFingerprint() throws(MalformedBytes) -> MessageFingerprint {
        guard let kind = MessageFingerprint.Kind(rawValue: try read()) else {
            throw MalformedBytes("unknown fingerprint type")
        }
        return MessageFingerprint(kind, high: try read(), low: try read())
    }

    fileprivate mutating func readClaimRequest() throws(MalformedBytes) -> ClaimRequest {
        ClaimRequest(
            sentAt: try readInstant(),
            items: try readList { reader throws(MalformedBytes) in
                ClaimRequest.Item(
                    journal: JournalID(try reader.readULID()), epoch: try reader.readOffsetOrEpoch(),
                    lease: try reader.readDuration())
            })
    }

    fileprivate mutating func readCopyState() throws(MalformedBytes) -> ClaimAnswers.CopyState {
        let (journal, epoch, lastEpoch) = try readJournalAndTwoNumbers()
        return ClaimAnswers.CopyState(
            journal: journal, epoch: epoch, lastEpoch: lastEpoch, end: try readOffsetOrEpoch(),
            isUndamaged: try readFlag())
    }

    fileprivate mutating func readClaimAnswer() throws(MalformedBytes) -> ClaimAnswers.Item {
        switch try read(UInt8.self) {
        case 1: return .wouldGrant(try readCopyState())
        case 2: return .granted(try readCopyState())
        case 3:
            let (journal, epoch, promised) = try readJournalAndTwoNumbers()
            return .refused(journal, epoch: epoch, promised: promised, expiresIn: try readDuration())
        case 4: return .buried(JournalID(try readULID()))
        case let other: throw MalformedBytes("unknown claim response type \(other)")
        }
    }
}
