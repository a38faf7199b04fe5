import Primitives
import TestSupport
import Testing

@testable import Journal

@Suite("Frames", .timeLimited)
struct FrameTests {
    @Test(
        "the longest frame of a kind is read back; a longer one throws and appends nothing", arguments: [false, true])
    func longest(isAccept: Bool) throws {
        func record(_ count: Int) -> Record {
            let (bytes, time) = ([UInt8](repeating: 0x61, count: count), WallTime(milliseconds: 1))
            guard isAccept else { return .cursor(ProducerCursorRecord(bytes)) }
            return .accept(
                AcceptRecord(
                    id: MessageID(.zero), time: time, reversePath: bytes, recipients: [], content: .inline([]), size: 0)
            )
        }
        let limit = isAccept ? FrameHeader.maximumAcceptBody : FrameHeader.maximumBody
        let count = 2 * limit - Frame.bodyLength(of: record(limit))
        var bytes = try Frame.encode(record(count), epoch: 1, journal: testJournal, offset: 0)
        #expect(
            Frame.decodeWithoutContent(bytes, in: 0..<bytes.count, of: testJournal, at: 0)?.header.bodyLength == limit)
        #expect(throws: EncodingTooLong(length: limit + 1, limit: limit)) {
            try Frame.append(record(count + 1), epoch: 1, journal: testJournal, offset: 0, to: &bytes)
        }
        #expect(bytes.count == FrameHeader.size + limit)
    }

    @Test("an offset that would overflow is malformed")
    func hugeOffset() throws {
        let bytes = try Frame.encode(.position(.max), epoch: 1, journal: testJournal, offset: 0)
        #expect(Frame.decodeWithoutContent(bytes, in: 0..<bytes.count, of: testJournal, at: 0) == nil)
    }

    @Test("a frame of each kind is read back as it was written", arguments: FrameKind.allCases)
    func roundTrip(kind: FrameKind) throws {
        for seed in 0..<UInt64(150) {
            var random = RandomRecords(seed: seed << 8 | UInt64(kind.rawValue))
            let record = random.record(kind)
            let offset = random.random.next() >> 8
            let epoch = random.random.next()
            let bytes = try Frame.encode(record, epoch: epoch, journal: testJournal, offset: offset)
            #expect(bytes.count == FrameHeader.size + Frame.bodyLength(of: record))
            guard case .header(let header) = FrameHeader.parse(bytes, journal: testJournal, offset: offset) else {
                Issue.record("seed \(seed): no header")
                return
            }
            #expect(header.kind == kind.rawValue && header.epoch == epoch && header.frameLength == bytes.count)
            let read = try Frame.decodeRecord(
                kind: header.kind, body: bytes, in: FrameHeader.size..<bytes.count, at: offset + 32, content: .kept)
            #expect(read == record, "seed \(seed)")
        }
    }

    @Test("the bytes of a frame are fixed for ever")
    func golden() throws {
        let id = MessageID(ULID(high: 0x0102_0304_0506_0708, low: 0x090a_0b0c_0d0e_0f10))
        let attempt = AttemptRecord(
            message: id, number: 300, time: WallTime(milliseconds: 1), upstream: "up", recipientIndices: [0, 200])
        let bytes = try Frame.encode(.attempt(attempt), epoch: 7, journal: testJournal, offset: 4096)
        let hexadecimal = bytes.map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
        let expected =
            "fb42544e" + "01" + "21" + "0000" + "0700000000000000" + "21000000" + "87af801b" + "e7cd7c76" + "00000000"
            + "0807060504030201" + "100f0e0d0c0b0a09" + "ac02" + "0100000000000000" + "027570" + "0200c801"
        #expect(hexadecimal == expected)
    }

    @Test("an accept's content ends its frame, and is located by readers")
    func acceptWithContent() throws {
        var random = RandomRecords(seed: 5)
        var accept = random.accept(inline: true)
        let (prefix, content) = ([UInt8]("Received: x\r\n".utf8), [UInt8]("Subject: hello\r\n\r\nworld\r\n".utf8))
        accept.content = .inline(prefix + content)
        let whole = try Frame.encode(.accept(accept), epoch: 3, journal: testJournal, offset: 100)
        accept.content = .range(offset: 1, count: 2)
        var bytes: [UInt8] = [1, 2, 3]
        try Frame.append(
            accept, prefix: prefix, content: content, epoch: 3, journal: testJournal, offset: 100, to: &bytes)
        #expect(bytes == [1, 2, 3] + whole)
        let start = whole.count - prefix.count - content.count
        #expect(Array(whole[start...]) == prefix + content)
        #expect(whole.count - 32 == Frame.bodyLength(of: accept, contentCount: whole.count - start))
        let read = try Frame.decodeRecord(
            kind: FrameKind.accept.rawValue, body: whole, in: 32..<whole.count, at: 132, content: .located)
        accept.content = .range(offset: 100 + UInt64(start), count: UInt64(whole.count - start))
        #expect(read == .accept(accept))
        #expect(
            Frame.contentRange(kind: FrameKind.accept.rawValue, body: whole, in: 32..<whole.count)
                == start..<whole.count)
    }

    @Test("a notice's content within an outcome is located in the file")
    func noticeLocated() throws {
        var random = RandomRecords(seed: 9)
        var notice = random.accept(inline: true)
        notice.content = .inline([UInt8]("a bounce".utf8))
        var outcome = OutcomeRecord(
            message: notice.id, attempt: 1, time: notice.time, upstream: "u", remoteEndpoint: "", results: [])
        outcome.notice = notice
        let bytes = try Frame.encode(.outcome(outcome), epoch: 1, journal: testJournal, offset: 1000)
        outcome.notice?.content = .range(offset: 1000 + UInt64(bytes.count) - 8, count: 8)
        let read = try Frame.decodeRecord(
            kind: FrameKind.outcome.rawValue, body: bytes, in: 32..<bytes.count, at: 1032, content: .located)
        #expect(read == .outcome(outcome))
    }

    @Test("fields of a newer version are kept in an accept and skipped elsewhere")
    func newerFields() throws {
        var random = RandomRecords(seed: 1)
        for kind in FrameKind.allCases where ![.body, .accept, .acceptWithCursor].contains(kind) {
            let record = random.record(kind)
            var body = Array(try Frame.encode(record, epoch: 1, journal: testJournal, offset: 0).dropFirst(32))
            body += [0xff, 0x7f, 3, 1, 2, 3]
            #expect(
                try Frame.decodeRecord(kind: kind.rawValue, body: body, at: 32, content: .kept) == record, "\(kind)")
        }
        var accept = random.accept()
        accept.unknownFields = [UnknownField(tag: 99, bytes: [1, 2]), UnknownField(tag: 1 << 40, bytes: [])]
        let body = Array(try Frame.encode(.accept(accept), epoch: 1, journal: testJournal, offset: 0).dropFirst(32))
        #expect(try Frame.decodeRecord(kind: 32, body: body, at: 32, content: .kept) == .accept(accept))
    }

    @Test("an unknown kind is unknown, an accept without content is malformed")
    func unknownKind() throws {
        #expect(try Frame.decodeRecord(kind: 200, body: [1, 2, 3], at: 32, content: .kept) == .unknown(kind: 200))
        #expect(throws: MalformedBytes.self) {
            try Frame.decodeRecord(kind: 32, body: [UInt8](repeating: 0, count: 24), at: 32, content: .kept)
        }
    }

    @Test("random and mutated bodies are read or refused, never a trap", arguments: FrameKind.allCases)
    func fuzz(kind: FrameKind) throws {
        var random = RandomRecords(seed: UInt64(kind.rawValue))
        for _ in 0..<scaled(60, full: 600) {
            var body = Array(
                try Frame.encode(random.record(kind), epoch: 1, journal: testJournal, offset: 0).dropFirst(32))
            for _ in 0..<Int.random(in: 1...4, using: &random.random) where !body.isEmpty {
                let index = Int.random(in: 0..<body.count, using: &random.random)
                switch Int.random(in: 0..<4, using: &random.random) {
                case 0: body[index] = UInt8(truncatingIfNeeded: random.random.next())
                case 1: body[index] = 0xff
                case 2: body.removeSubrange(index...)
                default: body.insert(UInt8(truncatingIfNeeded: random.random.next()), at: index)
                }
            }
            for content in [ContentDecodingMode.kept, .located] {
                _ = try? Frame.decodeRecord(kind: kind.rawValue, body: body, at: .max, content: content)
            }
            _ = Frame.contentRange(kind: kind.rawValue, body: body)
        }
        for count in 0..<300 {
            let body = (0..<count).map { _ in UInt8(truncatingIfNeeded: random.random.next()) }
            _ = try? Frame.decodeRecord(kind: kind.rawValue, body: body, at: 0, content: .kept)
            if count >= 32 { #expect(FrameHeader.parse(body, journal: testJournal, offset: 0) == .bad) }
        }
    }

    @Test("a header holds only in its journal and at its offset, and no flipped bit passes")
    func seededChecksums() throws {
        let bytes = try Frame.encode(.seal, epoch: 1, journal: testJournal, offset: 64)
        var other = testJournal
        other.ulid.low ^= 1
        #expect(FrameHeader.parse(bytes, journal: other, offset: 64) == .bad)
        #expect(FrameHeader.parse(bytes, journal: testJournal, offset: 65) == .bad)
        for bit in 0..<256 {
            var flipped = bytes
            flipped[bit / 8] ^= 1 << UInt8(bit % 8)
            #expect(FrameHeader.parse(flipped, journal: testJournal, offset: 64) == .bad, "bit \(bit)")
        }
        #expect(FrameHeader.parse([UInt8](repeating: 0, count: 32), journal: testJournal, offset: 64) == .zeros)
    }
}

extension Frame {
    /// The range of the content in a `body` frame, or in an `accept` with inline content; nil for other or malformed
    /// frames.
    fileprivate static func contentRange(kind: UInt8, body bytes: [UInt8], in range: Range<Int>? = nil) -> Range<Int>? {
        let range = range ?? 0..<bytes.count
        guard let record = try? decodeRecord(kind: kind, body: bytes, in: range, at: 0, content: .located) else {
            return nil
        }
        switch record {
        case .accept(let accept):
            guard case .range(let offset, let count) = accept.content else { return nil }
            return range.lowerBound + Int(offset)..<range.lowerBound + Int(offset + count)
        case .body: return range.lowerBound + streamNumberLength(bytes, in: range)..<range.upperBound
        default: return nil
        }
    }
}
