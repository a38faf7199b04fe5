package import Primitives

/// Encodes a batch of one user's events for storage. Each message's `MessageFacts` are written only once.
package struct EventBatch: Sendable {
    private static let formatVersion: UInt8 = 1

    private var writer = ByteWriter()
    private var messageIndices: [MessageFacts: Int] = [:]
    package private(set) var events: [MailEvent] = []

    package init(_ events: [MailEvent] = []) {
        writer.write(EventBatch.formatVersion)
        for event in events { append(event) }
    }

    package var bytes: [UInt8] { writer.bytes }

    /// Whether the batch has reached its event or byte limit. The latter keeps it well below the maximum size of a store entry.
    package var isFull: Bool { events.count >= 1000 || writer.bytes.count >= 256 << 10 }

    package mutating func append(_ event: MailEvent) {
        let known = messageIndices[event.message]
        writer.writeVarint(UInt64(known ?? messageIndices.count))
        if known == nil {
            messageIndices[event.message] = messageIndices.count
            write(event.message)
        }
        for number in [UInt64(clamping: event.time.milliseconds), event.serial, UInt64(clamping: event.code)] {
            writer.writeVarint(number)
        }
        var texts = [
            event.kind.rawValue, event.cause.rawValue, event.recipient, event.upstream, event.enhanced, event.reply,
            event.linkOrListName, event.userAgent, event.visitorAddress, event.botKind,
        ]
        if let report = event.report {
            texts += [report.kind, "\(report.time.milliseconds)", report.source, report.host, report.node]
            texts.append(report.isSuperseded ? "1" : "")
        }
        write(texts)
        events.append(event)
    }

    private mutating func write(_ facts: MessageFacts) {
        writer.write(facts.id.ulid)
        writer.write(facts.requestID.ulid)
        writer.write(facts.flags.rawValue)
        // One letter for each value of the metadata, if any is JSON.
        let types =
            facts.metadata.contains(where: \.isJSON) ? [String(facts.metadata.map { $0.isJSON ? "j" : "t" })] : []
        write([facts.user, facts.sender, facts.messageID, facts.unsubscribeList] + types)
        write(facts.tags)
        for pairs in [facts.metadata, facts.headers] { write(pairs.flatMap { [$0.name, $0.value] }) }
    }

    /// Writes a list with its length, so that a later version can append items.
    private mutating func write(_ texts: [String]) {
        writer.writeVarint(UInt64(texts.count))
        for text in texts { writer.writeString(text) }
    }

    package static func decode(_ bytes: [UInt8]) throws(MalformedBytes) -> [MailEvent] {
        var reader = ByteReader(bytes)
        guard try reader.read(UInt8.self) == formatVersion else { throw MalformedBytes("unknown format of events") }
        var (messages, events) = ([MessageFacts](), [MailEvent]())
        while !reader.isAtEnd {
            let index = Int(clamping: try reader.readVarint())
            if index == messages.count { messages.append(try readFacts(&reader)) }
            let (time, serial, code) = try (reader.readVarint(), reader.readVarint(), reader.readVarint())
            let texts = try readTexts(&reader, atLeast: 10)
            guard index < messages.count, time < 1 << 47, let kind = MailEvent.Kind(rawValue: texts[0]) else {
                throw MalformedBytes("invalid event")
            }
            var event = MailEvent(
                kind, of: messages[index], to: texts[2], at: WallTime(milliseconds: Int64(time)), serial: serial)
            (event.cause, event.code) = (MailEvent.Cause(rawValue: texts[1]) ?? .none, Int(clamping: code))
            (event.upstream, event.enhanced, event.reply, event.linkOrListName) = (
                texts[3], texts[4], texts[5], texts[6]
            )
            (event.userAgent, event.visitorAddress, event.botKind) = (texts[7], texts[8], texts[9])
            if texts.count >= 16, let time = Int64(texts[11]) {
                var report = MailEvent.UpstreamReportDetails(kind: texts[10], at: WallTime(milliseconds: time))
                (report.source, report.host, report.node) = (texts[12], texts[13], texts[14])
                report.isSuperseded = !texts[15].isEmpty
                event.report = report
            }
            events.append(event)
        }
        return events
    }

    private static func readFacts(_ reader: inout ByteReader) throws(MalformedBytes) -> MessageFacts {
        func pairs(_ texts: [String]) -> [MessageFacts.Pair] {
            stride(from: 1, to: texts.count, by: 2).map { MessageFacts.Pair(texts[$0 - 1], texts[$0]) }
        }
        let (id, request, flags) = try (reader.readULID(), reader.readULID(), reader.read(UInt8.self))
        let texts = try readTexts(&reader, atLeast: 4)
        var facts = MessageFacts(MessageID(id), user: texts[0], flags: MessageFacts.Flags(rawValue: flags))
        (facts.requestID, facts.sender, facts.messageID, facts.unsubscribeList) = (
            MessageID(request), texts[1], texts[2], texts[3]
        )
        facts.tags = try readTexts(&reader)
        facts.metadata = pairs(try readTexts(&reader))
        for (index, type) in zip(facts.metadata.indices, texts.dropFirst(4).first ?? "") {
            facts.metadata[index].isJSON = type == "j"
        }
        facts.headers = pairs(try readTexts(&reader))
        return facts
    }

    private static func readTexts(_ reader: inout ByteReader, atLeast minimum: UInt64 = 0) throws(MalformedBytes)
        -> [String]
    {
        let count = try reader.readVarint()
        guard count >= minimum, count <= reader.remaining else { throw MalformedBytes("invalid length of a list") }
        var texts: [String] = []
        texts.reserveCapacity(Int(count))
        for _ in 0..<count { texts.append(try reader.readText()) }
        return texts
    }
}
