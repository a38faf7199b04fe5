import Primitives

/// Encodes frame bodies; `RecordDecoding.swift` decodes them.
///
/// Fixed fields come first, in an order that must never change, and tagged fields follow. Readers skip unknown tags,
/// except in an accept, where they preserve them.
extension Record {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        switch self {
        case .open(let open):
            sink.writeString(open.cluster)
            sink.writeReplica(open.origin)
            sink.writeReplicas(open.replicas)
            sink.writeTime(open.time)
        case .takeover(let takeover):
            sink.writeReplica(takeover.owner)
            sink.writeTime(takeover.time)
        case .replicas(let replicas): sink.writeReplicas(replicas)
        case .seal, .retire, .gap: break
        case .checkpoint(let retained):
            sink.writeVarint(UInt64(retained.count))
            for id in retained { sink.writeID(id.ulid) }
        case .position(let offset): sink.writeVarint(offset)
        case .answered(let offset, let isFinal):
            sink.writeVarint(offset)
            sink.writeFlag(AnsweredTag.final, isFinal)
        case .note(let note):
            sink.writeID(note.id.ulid)
            sink.writeByte(note.topic.rawValue)
            sink.writeString(note.payload)
        case .cursor(let cursor):
            sink.writeString(cursor.value)
            sink.writeByte(cursor.isPaused ? 1 : 0)
        case .body(let stream, let bytes):
            // The content has no length prefix: it extends to the end of the frame.
            sink.writeVarint(stream.number)
            bytes.withUnsafeBytes { sink.copy($0) }
        case .abort(let stream): sink.writeVarint(stream.number)
        case .accept(let accept): accept.write(to: &sink)
        case .attempt(let attempt): attempt.write(to: &sink)
        case .outcome(let outcome): outcome.write(to: &sink)
        case .hold(let command), .release(let command), .cancel(let command): command.write(to: &sink)
        case .discard(let command), .deferral(let command), .uncertain(let command): command.write(to: &sink)
        case .redirect(let command, let upstream), .resend(let command, let upstream):
            command.write(to: &sink)
            sink.writeString(upstream)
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
            sink.writeVarint(AcceptTag.pieces)
            var count = CountingSink()
            count.writePieces(stream, pieces)
            sink.writeVarint(UInt64(count.count))
            sink.writePieces(stream, pieces)
        case .range:
            preconditionFailure("an accept is written with its content's bytes, not with where they once were")
        }
    }

    /// Writes everything that precedes `contentByteCount` bytes of inline content.
    func writeHead<Sink: FieldSink>(to sink: inout Sink, contentCount: Int) {
        writeEnvelope(to: &sink)
        sink.writeVarint(AcceptTag.content)
        sink.writeVarint(UInt64(contentCount))
    }

    private func writeEnvelope<Sink: FieldSink>(to sink: inout Sink) {
        if !producerCursor.isEmpty { sink.writeString(producerCursor) }
        sink.writeID(id.ulid)
        sink.writeTime(time)
        if let reversePath { sink.writeField(AcceptTag.reversePath, reversePath) }
        for recipient in recipients { sink.writeField(AcceptTag.recipient, recipient) }
        sink.writeFlag(AcceptTag.eightBit, isEightBit)
        sink.writeFlag(AcceptTag.internationalized, isInternationalized)
        if prependedLength > 0 {
            sink.writeVarint(AcceptTag.prependedLength)
            sink.writeVarint(sink.varintLength(prependedLength))
            sink.writeVarint(prependedLength)
        }
        sink.writeVarint(AcceptTag.size)
        sink.writeVarint(sink.varintLength(size))
        sink.writeVarint(size)
        if let fingerprint {
            sink.writeVarint(AcceptTag.fingerprint)
            sink.writeVarint(17)
            sink.writeByte(fingerprint.kind.rawValue)
            sink.writeFixed64(fingerprint.high)
            sink.writeFixed64(fingerprint.low)
        }
        sink.writeOptionalField(AcceptTag.messageIDField, messageIDField)
        sink.writeOptionalField(AcceptTag.clientAddress, clientAddress)
        sink.writeOptionalField(AcceptTag.helo, helo)
        sink.writeOptionalField(AcceptTag.user, user)
        sink.writeOptionalField(AcceptTag.tls, tls)
        if let originalMessageID {
            sink.writeVarint(AcceptTag.originalMessageID)
            sink.writeVarint(16)
            sink.writeID(originalMessageID.ulid)
        }
        sink.writeFlag(AcceptTag.uncertain, mayHaveBeenDelivered)
        for field in headerFields { sink.writeField(AcceptTag.headerField, field) }
        if authorHash != 0 {
            sink.writeVarint(AcceptTag.authorHash)
            sink.writeVarint(sink.varintLength(UInt64(authorHash)))
            sink.writeVarint(UInt64(authorHash))
        }
        if repeatedContentHash != 0 {
            sink.writeVarint(AcceptTag.repeatedContentHash)
            sink.writeVarint(sink.varintLength(UInt64(repeatedContentHash)))
            sink.writeVarint(UInt64(repeatedContentHash))
        }
        if !options.isEmpty { options.write(to: &sink) }
        for unknown in unknownFields { sink.writeField(unknown.tag, unknown.bytes) }
    }
}

extension EnvelopeOptions {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        if let returnedContent { sink.writeByteField(AcceptTag.returnedContent, returnedContent.rawValue) }
        sink.writeOptionalField(AcceptTag.envelopeID, envelopeID)
        if let tls { sink.writeByteField(AcceptTag.transportSecurity, tls.rawValue) }
        if let priority { sink.writeByteField(AcceptTag.priority, UInt8(bitPattern: priority)) }
        switch hold {
        case .interval(let seconds):
            sink.writeVarint(AcceptTag.holdInterval)
            sink.writeVarint(sink.varintLength(UInt64(seconds)))
            sink.writeVarint(UInt64(seconds))
        case .until(let time):
            sink.writeVarint(AcceptTag.holdUntil)
            sink.writeVarint(8)
            sink.writeTime(time)
        case nil: break
        }
        for (index, recipient) in recipients.enumerated() where recipient != RecipientOptions() {
            sink.writeVarint(AcceptTag.recipientOptions)
            sink.writeVarint(sink.varintLength(UInt64(index)) + 1 + UInt64(recipient.originalRecipient.count))
            sink.writeVarint(UInt64(index))
            sink.writeByte(recipient.notify.map { $0.rawValue | 0x80 } ?? 0)
            recipient.originalRecipient.withUnsafeBytes { sink.copy($0) }
        }
    }
}

extension AttemptRecord {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        sink.writeID(message.ulid)
        sink.writeVarint(UInt64(number))
        sink.writeTime(time)
        sink.writeString(upstream)
        sink.writeIndices(recipientIndices)
    }
}

extension OutcomeRecord {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        sink.writeID(message.ulid)
        sink.writeVarint(UInt64(attempt))
        sink.writeTime(time)
        sink.writeString(upstream)
        sink.writeString(remoteEndpoint)
        sink.writeVarint(UInt64(results.count))
        for result in results {
            var count = CountingSink()
            result.write(to: &count)
            sink.writeVarint(UInt64(count.count))
            result.write(to: &sink)
        }
        if let notice {
            sink.writeVarint(OutcomeTag.notice)
            var count = CountingSink()
            notice.write(to: &count)
            sink.writeVarint(UInt64(count.count))
            notice.write(to: &sink)
        }
    }
}

extension RecipientResult {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        sink.writeVarint(UInt64(recipientIndex))
        sink.writeByte(status.rawValue)
        sink.writeVarint(UInt64(code))
        sink.writeVarint(UInt64(attemptCount))
        sink.writeOptionalField(ResultTag.enhanced, enhanced)
        sink.writeOptionalField(ResultTag.reply, reply)
        if let retryAt {
            sink.writeVarint(ResultTag.due)
            sink.writeVarint(8)
            sink.writeTime(retryAt)
        }
        sink.writeFlag(ResultTag.held, isHeld)
        sink.writeFlag(ResultTag.suppressed, isSuppressed)
        sink.writeFlag(ResultTag.dsnDelegated, isDSNDelegated)
        sink.writeFlag(ResultTag.keptForResend, isKeptForResend)
        if let greylistedSource { sink.writeField(ResultTag.greylistedSource, Array(greylistedSource.utf8)) }
        if let pendingRejection {
            sink.writeOptionalField(ResultTag.onlyUpstream, pendingRejection.onlyUpstream)
            sink.writeFlag(ResultTag.provisional, pendingRejection.isProvisional)
            sink.writeOptionalField(ResultTag.stormUpstream, pendingRejection.stormUpstream)
        }
    }
}

extension CommandRecord {
    func write<Sink: FieldSink>(to sink: inout Sink) {
        sink.writeID(message.ulid)
        sink.writeTime(time)
        sink.writeIndices(recipientIndices)
        sink.writeString(issuedBy)
        sink.writeString(reason)
        if let restorableUntil {
            sink.writeVarint(isPartialRemoval ? CommandTag.partialRemoval : CommandTag.removal)
            sink.writeVarint(8)
            sink.writeTime(restorableUntil)
        }
        if let holdChange {
            var length = CountingSink()
            holdChange.write(to: &length)
            sink.writeVarint(CommandTag.holdChange)
            sink.writeVarint(UInt64(length.count))
            holdChange.write(to: &sink)
        }
    }
}

extension HoldChange {
    fileprivate func write<Sink: FieldSink>(to sink: inout Sink) {
        sink.writeString(added?.rawValue ?? "")
        sink.writeVarint(UInt64(ended.count))
        for cause in ended { sink.writeString(cause.rawValue) }
        sink.writeVarint(UInt64(exemptions.count))
        for exemption in exemptions {
            sink.writeString(exemption.rule.rawValue)
            sink.writeTime(exemption.createdAt)
        }
    }
}

extension FieldSink {
    fileprivate mutating func writeReplica(_ replica: ReplicaID) {
        writeString(replica.node)
        writeID(replica.disk.bits)
    }

    fileprivate mutating func writeReplicas(_ replicas: [ReplicaID]) {
        writeVarint(UInt64(replicas.count))
        for replica in replicas { self.writeReplica(replica) }
    }

    @inline(__always)
    fileprivate mutating func writeIndices(_ indices: [UInt32]) {
        writeVarint(UInt64(indices.count))
        for index in indices { writeVarint(UInt64(index)) }
    }

    fileprivate mutating func writePieces(_ stream: StreamID, _ pieces: [ContentPiece]) {
        writeVarint(stream.number)
        writeVarint(UInt64(pieces.count))
        for piece in pieces {
            writeVarint(piece.offset)
            writeVarint(UInt64(piece.byteCount))
        }
    }
}
