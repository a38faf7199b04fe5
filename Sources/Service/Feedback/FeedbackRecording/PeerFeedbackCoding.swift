internal import Node
internal import Primitives

// The binary encoding of `PeerFeedback`.

extension PeerFeedback {
    /// The first byte of a request and of a response. Admin API requests are JSON and begin with a brace.
    static let typeByte: UInt8 = 5
}

extension PeerFeedback.Request {
    package var encoded: [UInt8] {
        var writer = ByteWriter(reserving: 256)
        writer.write(PeerFeedback.typeByte)
        for text in [verb.rawValue, upstream, source, header] { writer.writeString(text) }
        writer.writeOptional(quote)
        writer.writeFlag(searches)
        for event in events { event.write(to: &writer) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws {
        var reader = try ByteReader(feedback: bytes)
        verb = try reader.readCase()
        upstream = try reader.readText()
        source = try reader.readText()
        header = try reader.readText()
        quote = try reader.readOptionalText()
        searches = try reader.readFlag()
        events = []
        while !reader.isAtEnd { events.append(try WireEvent(reading: &reader)) }
    }
}

extension PeerFeedback.Response {
    package var encoded: [UInt8] {
        var writer = ByteWriter(reserving: 64)
        writer.write(PeerFeedback.typeByte)
        for match in matches ?? [] {
            writer.writeString(match.knowledge.rawValue)
            writer.writeFlag(match.isRecorded)
            writer.writeFlag(match.isInFlight)
        }
        if let taken {
            for count in [taken.new, taken.known, taken.unmatched] { writer.write(UInt32(clamping: count)) }
            writer.writeOptional(taken.tryAgain)
        }
        for verdict in verdicts ?? [] { verdict.write(to: &writer) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8], to verb: PeerFeedback.Verb) throws {
        var reader = try ByteReader(feedback: bytes)
        switch verb {
        case .match:
            matches = []
            while !reader.isAtEnd {
                matches?.append(
                    try PeerFeedback.Match(
                        knowledge: reader.readCase(), isRecorded: reader.readFlag(), isInFlight: reader.readFlag()))
            }
        case .record:
            var result = RecordingResult()
            result.new = Int(try reader.read(UInt32.self))
            result.known = Int(try reader.read(UInt32.self))
            result.unmatched = Int(try reader.read(UInt32.self))
            result.tryAgain = try reader.readOptionalText()
            taken = result
        case .settle:
            verdicts = []
            while !reader.isAtEnd { verdicts?.append(try KeptVerdict(reading: &reader)) }
        }
    }
}

extension WireEvent {
    fileprivate func write(to writer: inout ByteWriter) {
        for text in [kind, recipient, remoteID, messageID, eventID, text, remoteHost] { writer.writeString(text) }
        for text in [sentID, tagMessage, enhanced, finalRecipient, cause, journal] { writer.writeOptional(text) }
        writer.writeOptional(tagRecipient)
        writer.writeOptional(at)
        writer.writeOptional(code)
        writer.writeOptional(index)
        writer.writeOptional(sentAt)
        writer.writeFlag(isOnlyRecorded)
    }

    fileprivate init(reading reader: inout ByteReader) throws {
        kind = try reader.readText()
        recipient = try reader.readText()
        remoteID = try reader.readText()
        messageID = try reader.readText()
        eventID = try reader.readText()
        text = try reader.readText()
        remoteHost = try reader.readText()
        sentID = try reader.readOptionalText()
        tagMessage = try reader.readOptionalText()
        enhanced = try reader.readOptionalText()
        finalRecipient = try reader.readOptionalText()
        cause = try reader.readOptionalText()
        journal = try reader.readOptionalText()
        tagRecipient = try reader.readOptionalNumber()
        at = try reader.readOptionalNumber()
        code = try reader.readOptionalNumber()
        index = try reader.readOptionalNumber()
        sentAt = try reader.readOptionalNumber()
        isOnlyRecorded = try reader.readFlag()
    }
}

extension KeptVerdict {
    fileprivate func write(to writer: inout ByteWriter) {
        switch self {
        case .notKept: writer.write(UInt8(0))
        case .finished: writer.write(UInt8(1))
        case .stands: writer.write(UInt8(2))
        case .resent: writer.write(UInt8(3))
        case .tryAgain: writer.write(UInt8(4))
        case .askOwner(let node):
            writer.write(UInt8(5))
            writer.writeString(node)
        }
    }

    fileprivate init(reading reader: inout ByteReader) throws {
        switch try reader.read(UInt8.self) {
        case 0: self = .notKept
        case 1: self = .finished
        case 2: self = .stands
        case 3: self = .resent
        case 4: self = .tryAgain
        case 5: self = .askOwner(try reader.readText())
        default: throw MalformedBytes("unknown verdict")
        }
    }
}

extension ByteWriter {
    fileprivate mutating func writeFlag(_ flag: Bool) { write(UInt8(flag ? 1 : 0)) }

    fileprivate mutating func writeOptional(_ text: String?) {
        writeFlag(text != nil)
        if let text { writeString(text) }
    }

    fileprivate mutating func writeOptional(_ number: (some FixedWidthInteger)?) {
        writeFlag(number != nil)
        if let number { write(Int64(clamping: number)) }
    }
}

extension ByteReader {
    fileprivate init(feedback bytes: [UInt8]) throws {
        self.init(bytes)
        guard try read(UInt8.self) == PeerFeedback.typeByte else { throw MalformedBytes("not a feedback message") }
    }

    fileprivate mutating func readFlag() throws -> Bool { try read(UInt8.self) != 0 }

    fileprivate mutating func readOptionalText() throws -> String? { try readFlag() ? readText() : nil }

    fileprivate mutating func readOptionalNumber<Number: FixedWidthInteger>() throws -> Number? {
        try readFlag() ? Number(clamping: read(Int64.self)) : nil
    }

    fileprivate mutating func readCase<Case: RawRepresentable<String>>() throws -> Case {
        guard let value = Case(rawValue: try readText()) else { throw MalformedBytes("unknown name") }
        return value
    }
}
