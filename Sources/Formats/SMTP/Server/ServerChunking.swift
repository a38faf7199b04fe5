/// The size and LAST flag of a BDAT command, which is followed by that many octets of the message (RFC 3030 §2).
package struct ChunkHeader: Hashable, Sendable {
    package var byteCount: UInt64
    /// This chunk ends the message. It may be empty.
    package var isLast: Bool
}

/// BDAT, which sends a message in chunks of declared length.
///
/// The chunk follows its command even if the command is rejected. It is therefore always read before the reply, or its
/// lines would be interpreted as commands. If its length cannot be parsed, the session ends.
extension ServerSession {
    mutating func handleBDAT(_ command: ServerCommand) -> Action {
        guard command.malformedLineReply == nil, let chunk = command.parseChunk() else { return close(.malformedChunk) }
        switch stage {
        case .chunks(let refusal):
            if chunk.byteCount == 0, !chunk.isLast { return replyToNonMailCommand(refusal ?? .chunkOk(0)) }
            guard let refusal else { return .collectChunk(envelope, chunk) }
            if chunk.isLast { endTransaction() }
            return skip(chunk, .reply(refusal, mayWait: false))
        case .transaction where !envelope.recipients.isEmpty:
            resetRecipientState()
            stage = .chunks(refusal: nil)
            return .collectChunk(envelope, chunk)
        case .transaction: return skip(chunk, replyToNonMailCommand(.noRecipients))
        default:
            let isInClear = policy.requiresTLS && !client.isTLS
            return skip(
                chunk, isInClear ? rejectAndCountError(.startTLSFirst) : rejectForMissingMailFrom(mayWait: false))
        }
    }

    /// Call it after reading each chunk except the last (call `messageEnded` for that one). A `refusal` rejects the message, and is
    /// also the reply to its remaining chunks (RFC 3030 §2).
    package mutating func chunkEnded(refusal: Reply?) {
        guard case .chunks = stage else { return assertionFailure("no message comes in chunks") }
        stage = .chunks(refusal: refusal)
    }

    /// Whether a BDAT transfer is in progress and has not failed.
    package var awaitsChunk: Bool {
        if case .chunks(refusal: nil) = stage { true } else { false }
    }

    /// Discards a rejected chunk. The session closes once rejected chunks exceed the message size limit in total, because otherwise
    /// any client could keep the server reading for hours.
    private mutating func skip(_ chunk: ChunkHeader, _ action: Action) -> Action {
        guard case .reply(let reply, _) = action else { return action }
        let (sum, isOverflow) = skippedChunkBytes.addingReportingOverflow(chunk.byteCount)
        guard !isOverflow, sum <= policy.maximumMessageSize else { return close(reply) }
        skippedChunkBytes = sum
        return .skipChunk(chunk.byteCount, reply)
    }
}

extension ServerCommand {
    /// `BDAT chunk-size [LAST]`
    func parseChunk() -> ChunkHeader? {
        guard end > 4, line[4] == 0x20 else { return nil }
        var position = argumentStart
        var count: UInt64 = 0
        while position < end, isDigit(line[position]) {
            let (tens, isTooLong) = count.multipliedReportingOverflow(by: 10)
            let (sum, isTooBig) = tens.addingReportingOverflow(UInt64(line[position] - 0x30))
            guard !isTooLong, !isTooBig else { return nil }
            count = sum
            position += 1
        }
        guard position > argumentStart else { return nil }
        if position == end { return ChunkHeader(byteCount: count, isLast: false) }
        let word = position
        while position < end, line[position] == 0x20 { position += 1 }
        guard position > word, end - position == 4, hasWord("LAST", in: line, at: position) else { return nil }
        return ChunkHeader(byteCount: count, isLast: true)
    }
}

extension Reply {
    package static func chunkOk(_ count: UInt64) -> Reply { Reply(250, 2, 0, 0, "Ok: \(count) octets") }

    static let malformedChunk = Reply(
        501, 5, 5, 4, "Syntax: BDAT size [LAST]; the end of the chunk cannot be found without a size; closing")
    static let bdatInProgress = Reply(503, 5, 5, 1, "A BDAT transfer is in progress; send the last chunk or RSET")
    static let binaryNeedsChunks = Reply(
        503, 5, 5, 1, "A message with BODY=BINARYMIME must be sent with BDAT, not DATA")
}
