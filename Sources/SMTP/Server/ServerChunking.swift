/// A piece of a message that comes behind a BDAT command, of so many octets (RFC 3030 §2).
package struct Chunk: Hashable, Sendable {
    package var count: UInt64
    /// It ends the message, and may be empty.
    package var isLast: Bool

    package init(count: UInt64, isLast: Bool) {
        self.count = count
        self.isLast = isLast
    }
}

/// BDAT: a message in chunks whose length is said beforehand, so that nothing in them can end it.
///
/// A chunk follows its command whatever is wrong with that one. So it is always read to its end before the answer, or its
/// lines would be taken for commands; and where the length can't be read, the session ends.
extension ServerSession {
    mutating func chunk(_ command: ServerCommand) -> Action {
        guard command.malformation == nil, let chunk = command.parseChunk() else { return close(.malformedChunk) }
        switch stage {
        case .chunks(let refusal):
            if chunk.count == 0, !chunk.isLast { return idle(refusal ?? .chunkOk(0)) }
            guard let refusal else { return .collectChunk(envelope, chunk) }
            if chunk.isLast { endTransaction() }
            return skip(chunk, .reply(refusal, mayWait: false))
        case .transaction where !envelope.recipients.isEmpty:
            endRecipients()
            stage = .chunks(refusal: nil)
            return .collectChunk(envelope, chunk)
        case .transaction: return skip(chunk, idle(.noRecipients))
        default:
            let isInClear = policy.requiresTLS && !client.isTLS
            return skip(chunk, isInClear ? fail(.startTLSFirst) : failWithoutMail(mayWait: false))
        }
    }

    /// The chunk after `collectChunk` was read, and was not the last: with nil the next one may come, else the message has
    /// failed, and each chunk that was sent behind is answered with this (RFC 3030 §2). After the last it is `messageEnded`.
    package mutating func chunkEnded(refusal: Reply?) {
        guard case .chunks = stage else { return assertionFailure("no message comes in chunks") }
        stage = .chunks(refusal: refusal)
    }

    /// Whether the message whose chunks have come so far may go on.
    package var awaitsChunk: Bool {
        if case .chunks(refusal: nil) = stage { true } else { false }
    }

    /// Reads past a chunk that is refused. Of such chunks a session may have as much as one message: more would let anybody
    /// keep us reading for hours.
    private mutating func skip(_ chunk: Chunk, _ action: Action) -> Action {
        guard case .reply(let reply, _) = action else { return action }
        let (sum, isOverflow) = skipped.addingReportingOverflow(chunk.count)
        guard !isOverflow, sum <= policy.maximumMessageSize else { return close(reply) }
        skipped = sum
        return .skipChunk(chunk.count, reply)
    }
}

extension ServerCommand {
    /// `BDAT chunk-size [LAST]`
    func parseChunk() -> Chunk? {
        guard end > 4, line[4] == 0x20 else { return nil }
        var position = argument
        var count: UInt64 = 0
        while position < end, isDigit(line[position]) {
            let (tens, isTooLong) = count.multipliedReportingOverflow(by: 10)
            let (sum, isTooBig) = tens.addingReportingOverflow(UInt64(line[position] - 0x30))
            guard !isTooLong, !isTooBig else { return nil }
            count = sum
            position += 1
        }
        guard position > argument else { return nil }
        if position == end { return Chunk(count: count, isLast: false) }
        let word = position
        while position < end, line[position] == 0x20 { position += 1 }
        guard position > word, end - position == 4, hasWord("LAST", in: line, at: position) else { return nil }
        return Chunk(count: count, isLast: true)
    }
}

extension Reply {
    package static func chunkOk(_ count: UInt64) -> Reply { Reply(250, 2, 0, 0, "Ok: \(count) octets") }

    static let malformedChunk = Reply(
        501, 5, 5, 4, "Syntax: BDAT size [LAST]; the end of the chunk cannot be found without a size; closing")
    static let chunksBegan = Reply(503, 5, 5, 1, "A BDAT transfer is in progress; send the last chunk or RSET")
    static let binaryNeedsChunks = Reply(
        503, 5, 5, 1, "A message with BODY=BINARYMIME must be sent with BDAT, not DATA")
}
