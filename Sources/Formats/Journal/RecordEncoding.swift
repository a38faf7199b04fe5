import Primitives

/// Encodes frame bodies; `RecordDecoding.swift` decodes them.
///
/// Fixed fields come first, in an order that must never change, and tagged fields follow. Readers skip unknown tags,
/// except in an accept, where they preserve them.
extension Record {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        switch self {
        case .open(let open):
            sink.string(open.cluster)
            sink.replica(open.origin)
            sink.replicas(open.replicas)
            sink.time(open.time)
        case .takeover(let takeover):
            sink.replica(takeover.owner)
            sink.time(takeover.time)
        case .replicas(let replicas): sink.replicas(replicas)
        case .seal, .retire, .gap: break
        case .checkpoint(let retained):
            sink.variable(UInt64(retained.count))
            for id in retained { sink.id(id.ulid) }
        case .position(let offset), .answered(let offset): sink.variable(offset)
        case .cursor(let cursor):
            sink.string(cursor.value)
            sink.byte(cursor.isPaused ? 1 : 0)
        case .body(let stream, let bytes):
            // The content has no length prefix: it extends to the end of the frame.
            sink.variable(stream.number)
            bytes.withUnsafeBytes { sink.copy($0) }
        case .abort(let stream): sink.variable(stream.number)
        case .accept(let accept): accept.write(to: &sink)
        case .attempt(let attempt): attempt.write(to: &sink)
        case .outcome(let outcome): outcome.write(to: &sink)
        case .hold(let command), .release(let command), .cancel(let command): command.write(to: &sink)
        case .discard(let command), .deferral(let command), .uncertain(let command): command.write(to: &sink)
        case .redirect(let command, let upstream), .resend(let command, let upstream):
            command.write(to: &sink)
            sink.string(upstream)
        case .unknown: preconditionFailure("a frame of an unknown kind is copied, never encoded")
        }
    }
}

extension AcceptRecord {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        switch content {
        case .inline(let bytes):
            writeHead(to: &sink, contentCount: bytes.count)
            bytes.withUnsafeBytes { sink.copy($0) }
        case .pieces(let stream, let pieces):
            writeEnvelope(to: &sink)
            sink.variable(AcceptTag.pieces)
            var count = CountingSink()
            count.pieces(stream, pieces)
            sink.variable(UInt64(count.count))
            sink.pieces(stream, pieces)
        case .range:
            preconditionFailure("an accept is written with its content's bytes, not with where they once were")
        }
    }

    /// Writes everything that precedes `contentCount` bytes of inline content.
    func writeHead<Sink: FieldSink>(to sink: inout Sink, contentCount: Int) {
        writeEnvelope(to: &sink)
        sink.variable(AcceptTag.content)
        sink.variable(UInt64(contentCount))
    }

    private func writeEnvelope<Sink: FieldSink>(to sink: inout Sink) {
        if !cursor.isEmpty { sink.string(cursor) }
        sink.id(id.ulid)
        sink.time(time)
        if let reversePath { sink.field(AcceptTag.reversePath, reversePath) }
        for recipient in recipients { sink.field(AcceptTag.recipient, recipient) }
        sink.flag(AcceptTag.eightBit, isEightBit)
        sink.flag(AcceptTag.internationalized, isInternationalized)
        if prefixCount > 0 {
            sink.variable(AcceptTag.prefixCount)
            sink.variable(sink.length(prefixCount))
            sink.variable(prefixCount)
        }
        sink.variable(AcceptTag.size)
        sink.variable(sink.length(size))
        sink.variable(size)
        if let fingerprint {
            sink.variable(AcceptTag.fingerprint)
            sink.variable(17)
            sink.byte(fingerprint.kind.rawValue)
            sink.fixed(fingerprint.high)
            sink.fixed(fingerprint.low)
        }
        sink.optionalField(AcceptTag.messageIDField, messageIDField)
        sink.optionalField(AcceptTag.clientAddress, clientAddress)
        sink.optionalField(AcceptTag.helo, helo)
        sink.optionalField(AcceptTag.user, user)
        sink.optionalField(AcceptTag.tls, tls)
        if let concerns {
            sink.variable(AcceptTag.concerns)
            sink.variable(16)
            sink.id(concerns.ulid)
        }
        sink.flag(AcceptTag.uncertain, isUncertain)
        for field in headerFields { sink.field(AcceptTag.headerField, field) }
        if author != 0 {
            sink.variable(AcceptTag.author)
            sink.variable(sink.length(UInt64(author)))
            sink.variable(UInt64(author))
        }
        if repeatedContent != 0 {
            sink.variable(AcceptTag.repeatedContent)
            sink.variable(sink.length(UInt64(repeatedContent)))
            sink.variable(UInt64(repeatedContent))
        }
        if !options.isEmpty { options.write(to: &sink) }
        for unknown in unknownFields { sink.field(unknown.tag, unknown.bytes) }
    }
}

extension EnvelopeOptions {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        if let returned { sink.byteField(AcceptTag.returned, returned.rawValue) }
        sink.optionalField(AcceptTag.envelopeID, envelopeID)
        if let tls { sink.byteField(AcceptTag.transportSecurity, tls.rawValue) }
        if let priority { sink.byteField(AcceptTag.priority, UInt8(bitPattern: priority)) }
        switch hold {
        case .interval(let seconds):
            sink.variable(AcceptTag.holdInterval)
            sink.variable(sink.length(UInt64(seconds)))
            sink.variable(UInt64(seconds))
        case .until(let time):
            sink.variable(AcceptTag.holdUntil)
            sink.variable(8)
            sink.time(time)
        case nil: break
        }
        for (index, recipient) in recipients.enumerated() where recipient != RecipientOptions() {
            sink.variable(AcceptTag.recipientOptions)
            sink.variable(sink.length(UInt64(index)) + 1 + UInt64(recipient.originalRecipient.count))
            sink.variable(UInt64(index))
            sink.byte(recipient.notify.map { $0.rawValue | 0x80 } ?? 0)
            recipient.originalRecipient.withUnsafeBytes { sink.copy($0) }
        }
    }
}

extension AttemptRecord {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        sink.id(message.ulid)
        sink.variable(UInt64(number))
        sink.time(time)
        sink.string(upstream)
        sink.indices(recipients)
    }
}

extension OutcomeRecord {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        sink.id(message.ulid)
        sink.variable(UInt64(attempt))
        sink.time(time)
        sink.string(upstream)
        sink.string(remote)
        sink.variable(UInt64(results.count))
        for result in results {
            var count = CountingSink()
            result.write(to: &count)
            sink.variable(UInt64(count.count))
            result.write(to: &sink)
        }
        if let notice {
            sink.variable(OutcomeTag.notice)
            var count = CountingSink()
            notice.write(to: &count)
            sink.variable(UInt64(count.count))
            notice.write(to: &sink)
        }
    }
}

extension RecipientResult {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        sink.variable(UInt64(recipient))
        sink.byte(status.rawValue)
        sink.variable(UInt64(code))
        sink.variable(UInt64(tries))
        sink.optionalField(ResultTag.enhanced, enhanced)
        sink.optionalField(ResultTag.reply, reply)
        if let due {
            sink.variable(ResultTag.due)
            sink.variable(8)
            sink.time(due)
        }
        sink.flag(ResultTag.held, isHeld)
        sink.flag(ResultTag.suppressed, isSuppressed)
        sink.flag(ResultTag.reportedOn, isReportedOn)
        sink.flag(ResultTag.kept, isKept)
        if let greylistedSource { sink.field(ResultTag.greylistedSource, Array(greylistedSource.utf8)) }
    }
}

extension CommandRecord {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        sink.id(message.ulid)
        sink.time(time)
        sink.indices(recipients)
        sink.string(by)
        sink.string(reason)
        if let removal {
            sink.variable(isPartial ? CommandTag.partialRemoval : CommandTag.removal)
            sink.variable(8)
            sink.time(removal)
        }
    }
}

extension FieldSink {
    fileprivate mutating func replica(_ replica: ReplicaID) {
        string(replica.node)
        id(replica.disk.bits)
    }

    fileprivate mutating func replicas(_ replicas: [ReplicaID]) {
        variable(UInt64(replicas.count))
        for replica in replicas { self.replica(replica) }
    }

    @inline(__always)
    fileprivate mutating func indices(_ indices: [UInt32]) {
        variable(UInt64(indices.count))
        for index in indices { variable(UInt64(index)) }
    }

    fileprivate mutating func pieces(_ stream: StreamID, _ pieces: [ContentPiece]) {
        variable(stream.number)
        variable(UInt64(pieces.count))
        for piece in pieces {
            variable(piece.offset)
            variable(UInt64(piece.count))
        }
    }
}
