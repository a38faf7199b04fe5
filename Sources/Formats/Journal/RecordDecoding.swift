package import Primitives

/// Whether decoding copies mail content, or only locates it.
package enum ContentDecodingMode: Hashable, Sendable {
    /// The record includes the content.
    case kept
    /// The record omits the content: an accept has only its `range`, and a `body` record has no bytes.
    case located
}

extension Frame {
    /// Decodes a frame's body from untrusted bytes. `offset` is where the body begins in the journal.
    ///
    /// A kind that this version does not know is returned as `unknown`.
    package static func decodeRecord(
        kind: UInt8, body bytes: [UInt8], in range: Range<Int>? = nil, at offset: UInt64, content: ContentDecodingMode
    ) throws(MalformedBytes) -> Record {
        guard let known = FrameKind(rawValue: kind) else { return .unknown(kind: kind) }
        var reader = RecordReader(
            bodyReader: ByteReader(bytes, in: range ?? 0..<bytes.count), bodyOffset: offset, contentMode: content)
        let record = try reader.readRecord(known)
        return record
    }

    /// The encoded length of the stream number that starts a `body` frame. The writer may not have used the shortest
    /// form.
    static func streamNumberLength(_ bytes: [UInt8], in range: Range<Int>) -> Int {
        (bytes[range].firstIndex { $0 & 0x80 == 0 } ?? range.upperBound - 1) + 1 - range.lowerBound
    }
}

/// Decodes one frame's body. No allocation exceeds the body's size, even if the element counts in the body are wrong.
private struct RecordReader {
    var bodyReader: ByteReader
    /// The journal offset of the body, which starts at index `bodyStart` of the reader's bytes.
    let bodyOffset: UInt64
    let bodyStart: Int
    let contentMode: ContentDecodingMode

    init(bodyReader: ByteReader, bodyOffset: UInt64, contentMode: ContentDecodingMode) {
        self.bodyReader = bodyReader
        self.bodyOffset = bodyOffset
        bodyStart = bodyReader.position
        self.contentMode = contentMode
    }

    mutating func readRecord(_ kind: FrameKind) throws(MalformedBytes) -> Record {
        switch kind {
        case .open:
            let record = JournalOpenRecord(
                cluster: try bodyReader.readText(), origin: try readReplica(), replicas: try readReplicas(),
                time: try readTime())
            try skipFields()
            return .open(record)
        case .takeover:
            let record = TakeoverRecord(owner: try readReplica(), time: try readTime())
            try skipFields()
            return .takeover(record)
        case .replicas:
            let list = try readReplicas()
            try skipFields()
            return .replicas(list)
        case .seal:
            try skipFields()
            return .seal
        case .retire:
            try skipFields()
            return .retire
        case .checkpoint:
            var retained: [MessageID] = []
            for _ in 0..<(try validatedCount(try bodyReader.readVarint(), in: bodyReader, each: 16)) {
                retained.append(MessageID(try bodyReader.readULID()))
            }
            try skipFields()
            return .checkpoint(retained: retained)
        case .gap:
            try skipFields()
            return .gap
        case .position:
            let offset = try bodyReader.readOffsetOrEpoch()
            try skipFields()
            return .position(offset)
        case .answered: return try readAnswered()
        case .cursor:
            let cursor = ProducerCursorRecord(
                try bodyReader.readBytes(), isPaused: try bodyReader.read(UInt8.self) != 0)
            try skipFields()
            return .cursor(cursor)
        case .body:
            let stream = StreamID(try bodyReader.readVarint())
            return .body(
                stream, contentMode == .kept ? Array(bodyReader.bytes[bodyReader.position..<bodyReader.end]) : [])
        case .abort:
            let stream = StreamID(try bodyReader.readVarint())
            try skipFields()
            return .abort(stream)
        case .accept: return .accept(try readAccept(until: bodyReader.end))
        case .acceptWithCursor:
            let cursor = try bodyReader.readBytes()
            guard !cursor.isEmpty else { throw MalformedBytes("the cursor of an accept record is empty") }
            var accept = try readAccept(until: bodyReader.end)
            accept.producerCursor = cursor
            return .accept(accept)
        case .note: return .note(try readNote())
        case .attempt: return .attempt(try readAttempt())
        case .outcome: return .outcome(try readOutcome())
        case .hold: return .hold(try readCommand())
        case .release: return .release(try readCommand())
        case .cancel: return .cancel(try readCommand())
        case .discard: return .discard(try readCommand())
        case .deferral: return .deferral(try readCommand())
        case .uncertain: return .uncertain(try readCommand())
        case .redirect, .resend:
            let record = try readCommandFields()
            let upstream = try bodyReader.readText()
            try skipFields()
            return kind == .resend ? .resend(record, upstream: upstream) : .redirect(record, upstream: upstream)
        }
    }

    private mutating func readAccept(until end: Int) throws(MalformedBytes) -> AcceptRecord {
        var accept = AcceptRecord(
            id: MessageID(try bodyReader.readULID()), time: try readTime(), reversePath: nil, recipients: [],
            content: .inline([]), size: 0)
        var hasContent = false
        while bodyReader.position < end {
            let tag = try bodyReader.readVarint()
            let range = try bodyReader.readStringRange()
            guard range.upperBound <= end else { throw MalformedBytes("a field extends beyond its record") }
            switch tag {
            case AcceptTag.reversePath: accept.reversePath = bytes(range)
            case AcceptTag.recipient: accept.recipients.append(bytes(range))
            case AcceptTag.eightBit: accept.isEightBit = true
            case AcceptTag.internationalized: accept.isInternationalized = true
            case AcceptTag.prependedLength:
                var value = ByteReader(bodyReader.bytes, in: range)
                accept.prependedLength = try value.readVarint()
            case AcceptTag.size:
                var value = ByteReader(bodyReader.bytes, in: range)
                accept.size = try value.readVarint()
            case AcceptTag.fingerprint:
                var value = ByteReader(bodyReader.bytes, in: range)
                // A fingerprint of an unknown kind, from a newer version, is ignored.
                if let kind = MessageFingerprint.Kind(rawValue: try value.read(UInt8.self)) {
                    accept.fingerprint = MessageFingerprint(kind, high: try value.read(), low: try value.read())
                }
            case AcceptTag.messageIDField: accept.messageIDField = bytes(range)
            case AcceptTag.clientAddress: accept.clientAddress = text(range)
            case AcceptTag.helo: accept.helo = bytes(range)
            case AcceptTag.user: accept.user = text(range)
            case AcceptTag.tls: accept.tls = text(range)
            case AcceptTag.originalMessageID:
                var value = ByteReader(bodyReader.bytes, in: range)
                accept.originalMessageID = MessageID(try value.readULID())
            case AcceptTag.uncertain: accept.mayHaveBeenDelivered = true
            case AcceptTag.headerField: accept.headerFields.append(bytes(range))
            case AcceptTag.authorHash:
                var value = ByteReader(bodyReader.bytes, in: range)
                accept.authorHash = try narrow(try value.readVarint())
            case AcceptTag.repeatedContentHash:
                var value = ByteReader(bodyReader.bytes, in: range)
                accept.repeatedContentHash = try narrow(try value.readVarint())
            case AcceptTag.pieces:
                accept.content = try readPieces(range)
                hasContent = true
            case AcceptTag.content:
                accept.content =
                    switch contentMode {
                    case .kept: .inline(bytes(range))
                    case .located:
                        .range(
                            offset: bodyOffset &+ UInt64(range.lowerBound - bodyStart), count: UInt64(range.count))
                    }
                hasContent = true
            default:
                if try !readOption(tag, range, of: accept.recipients.count, into: &accept.options) {
                    accept.unknownFields.append(UnknownField(tag: tag, bytes: bytes(range)))
                }
            }
        }
        // Even an empty message has a content field. Without one, this version would wrongly deliver an empty message.
        guard hasContent else { throw MalformedBytes("an accept record has no content") }
        return accept
    }

    /// Decodes an envelope option. Returns false for an unknown tag or value, which the caller then preserves
    /// unchanged.
    private func readOption(
        _ tag: UInt64, _ range: Range<Int>, of recipients: Int, into options: inout EnvelopeOptions
    ) throws(MalformedBytes) -> Bool {
        var value = ByteReader(bodyReader.bytes, in: range)
        switch tag {
        case AcceptTag.returnedContent:
            options.returnedContent = .init(rawValue: try value.read())
            return options.returnedContent != nil
        case AcceptTag.envelopeID: options.envelopeID = bytes(range)
        case AcceptTag.transportSecurity:
            options.tls = .init(rawValue: try value.read())
            return options.tls != nil
        case AcceptTag.priority: options.priority = Int8(bitPattern: try value.read())
        case AcceptTag.holdInterval: options.hold = .interval(try narrow(try value.readVarint()))
        case AcceptTag.holdUntil:
            options.hold = .until(WallTime(milliseconds: Int64(bitPattern: try value.read(UInt64.self))))
        case AcceptTag.recipientOptions:
            let index: UInt32 = try narrow(try value.readVarint())
            let notify: UInt8 = try value.read()
            guard Int(index) < recipients else { throw MalformedBytes("options refer to an unknown recipient") }
            options.set(
                RecipientOptions(
                    notify: notify & 0x80 == 0 ? nil : .init(rawValue: notify & 0x7f),
                    originalRecipient: bytes(value.position..<range.upperBound)), of: Int(index))
        default: return false
        }
        return true
    }

    private func readPieces(_ range: Range<Int>) throws(MalformedBytes) -> AcceptRecord.Content {
        var reader = ByteReader(bodyReader.bytes, in: range)
        let stream = StreamID(try reader.readVarint())
        let count = try validatedCount(try reader.readVarint(), in: reader, each: 2)
        var pieces: [ContentPiece] = []
        pieces.reserveCapacity(count)
        for _ in 0..<count {
            let offset = try reader.readOffsetOrEpoch()
            pieces.append(ContentPiece(offset: offset, byteCount: try narrow(try reader.readVarint())))
        }
        return .pieces(stream, pieces)
    }

    private mutating func readNote() throws(MalformedBytes) -> NoteRecord {
        let id = MessageID(try bodyReader.readULID())
        guard let topic = NoteRecord.Topic(rawValue: try bodyReader.read()) else {
            throw MalformedBytes("unknown topic of a note")
        }
        let note = NoteRecord(id: id, topic: topic, payload: try bodyReader.readBytes())
        try skipFields()
        return note
    }

    private mutating func readAttempt() throws(MalformedBytes) -> AttemptRecord {
        let record = AttemptRecord(
            message: MessageID(try bodyReader.readULID()), number: try narrow(try bodyReader.readVarint()),
            time: try readTime(),
            upstream: try bodyReader.readText(), recipientIndices: try readIndices())
        try skipFields()
        return record
    }

    private mutating func readOutcome() throws(MalformedBytes) -> OutcomeRecord {
        var record = OutcomeRecord(
            message: MessageID(try bodyReader.readULID()), attempt: try narrow(try bodyReader.readVarint()),
            time: try readTime(),
            upstream: try bodyReader.readText(), remoteEndpoint: try bodyReader.readText(), results: [])
        // Each result takes at least five bytes: length, index, status, code and tries.
        let count = try validatedCount(try bodyReader.readVarint(), in: bodyReader, each: 5)
        record.results.reserveCapacity(count)
        for _ in 0..<count { record.results.append(try readRecipientResult(try bodyReader.readStringRange())) }
        while !bodyReader.isAtEnd {
            let tag = try bodyReader.readVarint()
            let range = try bodyReader.readStringRange()
            if tag == OutcomeTag.notice {
                var inner = self
                inner.bodyReader = ByteReader(bodyReader.bytes, in: range)
                record.notice = try inner.readAccept(until: range.upperBound)
            }
        }
        return record
    }

    private func readRecipientResult(_ range: Range<Int>) throws(MalformedBytes) -> RecipientResult {
        var reader = ByteReader(bodyReader.bytes, in: range)
        let recipient: UInt32 = try narrow(try reader.readVarint())
        guard let status = RecipientResult.Status(rawValue: try reader.read()) else {
            throw MalformedBytes("unknown recipient status")
        }
        var result = RecipientResult(
            recipientIndex: recipient, status: status, code: try narrow(try reader.readVarint()),
            attemptCount: try narrow(try reader.readVarint()))
        while !reader.isAtEnd {
            let tag = try reader.readVarint()
            let value = try reader.readStringRange()
            switch tag {
            case ResultTag.enhanced: result.enhanced = text(value)
            case ResultTag.reply: result.reply = bytes(value)
            case ResultTag.due:
                var number = ByteReader(bodyReader.bytes, in: value)
                result.retryAt = WallTime(milliseconds: Int64(bitPattern: try number.read(UInt64.self)))
            case ResultTag.held: result.isHeld = true
            case ResultTag.suppressed: result.isSuppressed = true
            case ResultTag.dsnDelegated: result.isDSNDelegated = true
            case ResultTag.keptForResend: result.isKeptForResend = true
            case ResultTag.greylistedSource: result.greylistedSource = text(value)
            case ResultTag.onlyUpstream, ResultTag.provisional, ResultTag.stormUpstream:
                var rejection = result.pendingRejection ?? PendingRejection()
                if tag == ResultTag.onlyUpstream { rejection.onlyUpstream = text(value) }
                if tag == ResultTag.provisional { rejection.isProvisional = true }
                if tag == ResultTag.stormUpstream { rejection.stormUpstream = text(value) }
                result.pendingRejection = rejection
            default: break
            }
        }
        return result
    }

    private mutating func readAnswered() throws(MalformedBytes) -> Record {
        let offset = try bodyReader.readOffsetOrEpoch()
        var isFinal = false
        while !bodyReader.isAtEnd {
            if try bodyReader.readVarint() == AnsweredTag.final { isFinal = true }
            _ = try bodyReader.readStringRange()
        }
        return .answered(upTo: offset, isFinal: isFinal)
    }

    private mutating func readCommand() throws(MalformedBytes) -> CommandRecord {
        var record = try readCommandFields()
        while !bodyReader.isAtEnd {
            let tag = try bodyReader.readVarint()
            let range = try bodyReader.readStringRange()
            if tag == CommandTag.holdChange { record.holdChange = try readHoldChange(range) }
            guard tag == CommandTag.removal || tag == CommandTag.partialRemoval else { continue }
            record.isPartialRemoval = tag == CommandTag.partialRemoval
            var value = ByteReader(bodyReader.bytes, in: range)
            record.restorableUntil = WallTime(milliseconds: Int64(bitPattern: try value.read(UInt64.self)))
        }
        return record
    }

    private func readHoldChange(_ range: Range<Int>) throws(MalformedBytes) -> HoldChange {
        var value = ByteReader(bodyReader.bytes, in: range)
        let added = try value.readText()
        var change = HoldChange(adding: added.isEmpty ? nil : HoldCause(rawValue: added))
        for _ in 0..<(try validatedCount(try value.readVarint(), in: value, each: 1)) {
            change.ended.append(HoldCause(rawValue: try value.readText()))
        }
        for _ in 0..<(try validatedCount(try value.readVarint(), in: value, each: 9)) {
            let rule = HoldCause(rawValue: try value.readText())
            let time = WallTime(milliseconds: Int64(bitPattern: try value.read(UInt64.self)))
            change.exemptions.append(HoldChange.Exemption(rule: rule, createdAt: time))
        }
        return change
    }

    private mutating func readCommandFields() throws(MalformedBytes) -> CommandRecord {
        let message = MessageID(try bodyReader.readULID())
        let time = try readTime()
        return CommandRecord(
            message: message, recipientIndices: try readIndices(), time: time, issuedBy: try bodyReader.readText(),
            reason: try bodyReader.readText())
    }

    private mutating func readReplica() throws(MalformedBytes) -> ReplicaID {
        ReplicaID(node: try bodyReader.readText(), disk: DiskID(try bodyReader.readULID()))
    }

    private mutating func readReplicas() throws(MalformedBytes) -> [ReplicaID] {
        let count = try validatedCount(try bodyReader.readVarint(), in: bodyReader, each: 17)
        var list: [ReplicaID] = []
        list.reserveCapacity(count)
        for _ in 0..<count { list.append(try readReplica()) }
        return list
    }

    private mutating func readIndices() throws(MalformedBytes) -> [UInt32] {
        let count = try validatedCount(try bodyReader.readVarint(), in: bodyReader, each: 1)
        var list: [UInt32] = []
        list.reserveCapacity(count)
        for _ in 0..<count { list.append(try narrow(try bodyReader.readVarint())) }
        return list
    }

    private mutating func readTime() throws(MalformedBytes) -> WallTime {
        WallTime(milliseconds: Int64(bitPattern: try bodyReader.read(UInt64.self)))
    }

    /// Skips the tagged fields that newer versions may have added. Any other trailing bytes are malformed.
    private mutating func skipFields() throws(MalformedBytes) {
        while !bodyReader.isAtEnd {
            _ = try bodyReader.readVarint()
            _ = try bodyReader.readStringRange()
        }
    }

    /// Rejects a count that the remaining bytes cannot hold, before memory is reserved for it.
    private func validatedCount(_ count: UInt64, in reader: ByteReader, each size: Int) throws(MalformedBytes) -> Int {
        guard count <= UInt64(reader.remaining / size) else {
            throw MalformedBytes("a count exceeds the remaining data")
        }
        return Int(count)
    }

    private func narrow<T: FixedWidthInteger>(_ value: UInt64) throws(MalformedBytes) -> T {
        guard let narrow = T(exactly: value) else { throw MalformedBytes("a number is too large") }
        return narrow
    }

    private func bytes(_ range: Range<Int>) -> [UInt8] { bodyReader.bytes(in: range) }

    private func text(_ range: Range<Int>) -> String { bodyReader.text(in: range) }
}

extension Frame {
    /// Decodes the frame in `range` of `bytes` without copying its content; nil if the range is not exactly one frame.
    package static func decodeWithoutContent(
        _ bytes: [UInt8], in range: Range<Int>, of journal: JournalID, at offset: UInt64
    ) -> ScannedFrame? {
        guard range.count >= FrameHeader.size,
            case .header(let header) = FrameHeader.parse(
                bytes, at: range.lowerBound, journal: journal, offset: offset),
            header.storedLength == range.count,
            let record = try? decodeRecord(
                kind: header.kind, body: bytes, in: range.lowerBound + FrameHeader.size..<range.upperBound,
                at: offset + UInt64(FrameHeader.size), content: .located)
        else { return nil }
        return ScannedFrame(offset: offset, header: header, record: record)
    }
}
