internal import Journal
internal import Primitives

/// Encodes message bodies; `MessageReading.swift` decodes them.
///
/// A newer protocol version may add kinds, or fields at the end of a body, which older readers skip. It writes them
/// only when `VersionGate` allows it.
extension Message {
    func write(to writer: inout ByteWriter) {
        switch self {
        case .pulse(let pulse):
            writer.write(pulse.sentAt.nanoseconds)
            writer.writeList(pulse.digest) { $1.write(to: &$0) }
            writer.writeList(pulse.renewals) { $1.write(to: &$0) }
        case .pulseReply(let reply):
            writer.write(reply.sentAt.nanoseconds)
            writer.writeList(reply.digest) { $1.write(to: &$0) }
            writer.writeList(reply.deltas) { $1.write(to: &$0) }
            writer.writeList(reply.renewedLeases) { $1.write(to: &$0) }
            writer.writeList(reply.lostLeases) { writer, lost in
                writer.write(lost.journal.ulid)
                writer.writeVarint(lost.epoch)
                writer.writeVarint(lost.promisedEpoch)
            }
            // Optional trailing fields.
            guard !reply.unwantedCopies.isEmpty || reply.progress != nil else { break }
            writer.writeList(reply.unwantedCopies) { $0.write($1.ulid) }
            reply.progress?.write(to: &writer)
        case .append(let append):
            writer.write(append.journal.ulid)
            writer.writeVarint(append.epoch)
            writer.write(append.lease.nanoseconds)
            writer.writeVarint(append.previousOffset)
            writer.writeVarint(append.previousEpoch)
            writer.writeVarint(append.committedOffset)
            writer.writeVarint(append.ownerEnd)
            writer.writeString(append.bytes)
        case .durable(let durable): writer.write(durable.journal, durable.epoch, durable.end)
        case .mismatch(let mismatch):
            writer.write(mismatch.journal, mismatch.epoch, mismatch.end)
            writer.writeVarint(mismatch.retryOffset)
            writer.writeVarint(mismatch.epochAtRetryOffset)
        case .fenced(let fenced): writer.write(fenced.journal, fenced.epoch, fenced.promisedEpoch)
        case .buried(let journal): writer.write(journal.ulid)
        case .probe(let request), .claim(let request):
            writer.write(request.sentAt.nanoseconds)
            writer.writeList(request.items) { writer, item in
                writer.write(item.journal.ulid)
                writer.writeVarint(item.epoch)
                writer.write(item.lease.nanoseconds)
            }
        case .claimAnswers(let answers):
            writer.write(answers.sentAt.nanoseconds)
            writer.writeList(answers.items) { $1.write(to: &$0) }
        case .fetch(let fetch):
            writer.write(fetch.journal, fetch.epoch, fetch.previousOffset)
            writer.writeVarint(fetch.previousEpoch)
        case .fetched(let fetched):
            writer.write(fetched.journal, fetched.epoch, fetched.offset)
            writer.writeVarint(fetched.lastEpoch)
            writer.writeVarint(fetched.end)
            writer.write(UInt8(fetched.isUndamaged ? 1 : 0))
            writer.writeString(fetched.bytes)
        case .release(let epochs): writer.writeList(epochs) { $1.write(to: &$0) }
        case .bury(let journal, let disks):
            writer.write(journal.ulid)
            writer.writeList(disks) { $0.write($1) }
        case .lateOutcome(let late):
            writer.write(late.journal, late.epoch, UInt64(late.recipient))
            writer.write(late.message.ulid)
            writer.writeString(late.outcome)
        case .possibleAccepts(let fingerprints, let accepter):
            writer.write(accepter)
            writer.writeList(fingerprints) { $0.write($1) }
        case .taken(let journal, let messages):
            writer.write(journal.ulid)
            writer.writeList(messages) { writer, message in
                writer.write(message.fingerprint)
                writer.write(message.id.ulid)
                writer.write(message.age.nanoseconds)
            }
        case .findKey(let key), .unknownKey(let key): writer.write(key)
        case .ask(let ask):
            writer.write(ask.id)
            writer.write(ask.timeout.nanoseconds)
            writer.writeString(ask.payload)
        case .answer(let answer):
            writer.write(answer.id)
            writer.write(answer.part)
            writer.write(UInt8(answer.hasMore ? 1 : 0))
            writer.writeString(answer.payload)
        case .recordsDigest(let digest): digest.write(to: &writer)
        case .recordsDelta(let delta): delta.write(to: &writer)
        case .store(let bytes): writer.writeString(bytes)
        case .notHere: break
        }
    }
}

extension ClaimAnswers.Item {
    fileprivate func write(to writer: inout ByteWriter) {
        switch self {
        case .wouldGrant(let offer):
            writer.write(UInt8(1))
            offer.write(to: &writer)
        case .granted(let offer):
            writer.write(UInt8(2))
            offer.write(to: &writer)
        case .refused(let journal, let epoch, let promised, let expiresIn):
            writer.write(UInt8(3))
            writer.write(journal, epoch, promised)
            writer.write(expiresIn.nanoseconds)
        case .buried(let journal):
            writer.write(UInt8(4))
            writer.write(journal.ulid)
        }
    }
}

extension ClaimAnswers.CopyState {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.write(journal, epoch, lastEpoch)
        writer.writeVarint(end)
        writer.write(UInt8(isUndamaged ? 1 : 0))
    }
}

extension JournalEpoch {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.write(journal.ulid)
        writer.writeVarint(epoch)
    }
}

extension GossipDigest {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.write(node)
        writer.writeVarint(incarnation)
        writer.writeVarint(version)
    }
}

extension GossipDelta {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.write(node)
        writer.writeVarint(incarnation)
        writer.writeVarint(version)
        writer.writeList(records) { writer, record in
            writer.writeString(record.key)
            writer.writeVarint(record.version)
            writer.writeString(record.value)
        }
    }
}

extension ByteWriter {
    mutating func writeList<T>(_ items: [T], _ write: (inout ByteWriter, T) -> Void) {
        writeVarint(UInt64(items.count))
        for item in items { write(&self, item) }
    }

    mutating func write(_ replica: ReplicaID) {
        writeString(replica.node)
        write(replica.disk.bits)
    }

    fileprivate mutating func write(_ fingerprint: MessageFingerprint) {
        write(fingerprint.kind.rawValue)
        write(fingerprint.high)
        write(fingerprint.low)
    }

    fileprivate mutating func write(_ journal: JournalID, _ first: UInt64, _ second: UInt64) {
        write(journal.ulid)
        writeVarint(first)
        writeVarint(second)
    }
}
