package import Primitives

/// The framing of peer messages: body length (4 bytes), CRC-32C (4), kind (1) and body, all little-endian.
///
/// The checksum covers kind and body. TLS protects against attackers; the checksum detects bugs and faulty memory.
/// Input is untrusted: a wrong checksum, an unknown kind or an excessive length closes the connection and has no other
/// effect.
package enum Wire {
    static let headerSize = 9
    /// The longest body is an `Append` with `Append.maximumBytes` of frames plus its other fields.
    package static let maximumBody = Append.maximumBytes + 4096

    package static let notHere = encode(kind: MessageKind.notHere.rawValue, reserving: 0) { _ in }

    package static func encode(_ message: Message) throws(EncodingTooLong) -> [UInt8] {
        let bytes = encode(kind: message.kind.rawValue, reserving: message.sizeHint) { message.write(to: &$0) }
        let length = bytes.count - headerSize
        guard length <= maximumBody else { throw EncodingTooLong(length: length, limit: maximumBody) }
        return bytes
    }

    /// A `Hello` always fits, because its texts are limited to `Hello.maximumTextBytes`.
    package static func encode(_ hello: Hello) -> [UInt8] {
        encode(kind: Hello.kind, reserving: 256) { hello.write(to: &$0) }
    }

    private static func encode(
        kind: UInt8, reserving size: Int, _ write: (inout ByteWriter) -> Void
    ) -> [UInt8] {
        var writer = ByteWriter(reserving: headerSize + size)
        writer.write(UInt64(0))
        writer.write(kind)
        write(&writer)
        let length = writer.bytes.count - headerSize
        var checksum = CRC32C()
        writer.bytes.withUnsafeBytes { all in
            checksum.update(UnsafeRawBufferPointer(rebasing: all[(headerSize - 1)...]).bytes)
        }
        writer.bytes.withUnsafeMutableBytes { all in
            all.storeBytes(of: UInt32(clamping: length).littleEndian, toByteOffset: 0, as: UInt32.self)
            all.storeBytes(of: checksum.value.littleEndian, toByteOffset: 4, as: UInt32.self)
        }
        return writer.bytes
    }
}

/// These numbers are part of the protocol between releases and must never change.
enum MessageKind: UInt8, CaseIterable {
    case pulse = 1
    case pulseReply = 2
    case append = 3
    case durable = 4
    case mismatch = 5
    case fenced = 6
    case buried = 7
    case probe = 8
    case claim = 9
    case claimAnswers = 10
    case fetch = 11
    case fetched = 12
    case release = 13
    case bury = 14
    case lateOutcome = 15
    case ask = 16
    case answer = 17
    case notHere = 18
    case recordsDigest = 19
    case recordsDelta = 20
    case possibleAccepts = 21
    case taken = 22
    case findKey = 23
    case unknownKey = 24
    case store = 30
}

extension Message {
    var kind: MessageKind {
        switch self {
        case .pulse: .pulse
        case .pulseReply: .pulseReply
        case .append: .append
        case .durable: .durable
        case .mismatch: .mismatch
        case .fenced: .fenced
        case .buried: .buried
        case .probe: .probe
        case .claim: .claim
        case .claimAnswers: .claimAnswers
        case .fetch: .fetch
        case .fetched: .fetched
        case .release: .release
        case .bury: .bury
        case .lateOutcome: .lateOutcome
        case .possibleAccepts: .possibleAccepts
        case .taken: .taken
        case .findKey: .findKey
        case .unknownKey: .unknownKey
        case .ask: .ask
        case .answer: .answer
        case .recordsDigest: .recordsDigest
        case .recordsDelta: .recordsDelta
        case .store: .store
        case .notHere: .notHere
        }
    }

    fileprivate var sizeHint: Int {
        switch self {
        case .append(let append): append.bytes.count + 128
        case .fetched(let fetched): fetched.bytes.count + 128
        case .answer(let answer): answer.payload.count + 64
        case .possibleAccepts(let fingerprints, _): 17 * fingerprints.count + 128
        case .taken(_, let messages): 41 * messages.count + 128
        case .recordsDelta: RecordsDelta.maximumBytes
        default: 128
        }
    }
}

/// Buffers a connection's incoming bytes and decodes them into messages.
package struct WireReader: Sendable {
    package enum Item: Hashable, Sendable {
        case hello(Hello)
        case message(Message)
    }

    private var buffer: [UInt8] = []
    private var start = 0
    /// Set after the first malformed message, because the start of the next one can no longer be found.
    private var failure: MalformedBytes?

    package init() {}

    /// The number of buffered bytes not yet decoded: at most `Wire.maximumBody` plus one read.
    package var bufferedByteCount: Int { buffer.count - start }

    package mutating func push(_ bytes: UnsafeRawBufferPointer) { buffer.append(contentsOf: bytes) }

    /// Returns the next complete message, or nil if more bytes are needed.
    package mutating func next() throws(MalformedBytes) -> Item? {
        if let failure { throw failure }
        do {
            guard let (item, end) = try read() else { return nil }
            // `read` has released its references to the buffer, so dropping bytes causes no copy-on-write.
            drop(through: end)
            return item
        } catch {
            failure = error
            buffer = []
            start = 0
            throw error
        }
    }

    /// Decodes the first complete message, and returns it with its end position in the buffer.
    private func read() throws(MalformedBytes) -> (item: Item, end: Int)? {
        guard bufferedByteCount >= Wire.headerSize else { return nil }
        var header = ByteReader(buffer, in: start..<start + Wire.headerSize)
        let length: UInt32 = try header.read()
        let checksum: UInt32 = try header.read()
        let kind: UInt8 = try header.read()
        guard length <= UInt32(Wire.maximumBody) else {
            throw MalformedBytes("invalid message length of \(length) bytes")
        }
        guard bufferedByteCount >= Wire.headerSize + Int(length) else { return nil }
        let body = start + Wire.headerSize..<start + Wire.headerSize + Int(length)
        var found = CRC32C()
        buffer.withUnsafeBytes { all in
            found.update(UnsafeRawBufferPointer(rebasing: all[(body.lowerBound - 1)..<body.upperBound]).bytes)
        }
        guard found.value == checksum else { throw MalformedBytes("message checksum mismatch") }
        var reader = ByteReader(buffer, in: body)
        let item: Item
        if kind == Hello.kind {
            item = .hello(try Hello(from: &reader))
        } else if let kind = MessageKind(rawValue: kind) {
            item = .message(try Message(kind: kind, from: &reader))
        } else {
            throw MalformedBytes("unknown message type \(kind)")
        }
        return (item, body.upperBound)
    }

    private mutating func drop(through end: Int) {
        start = end
        guard start == buffer.count || start > 1 << 16 else { return }
        buffer.removeFirst(start)
        start = 0
    }
}
