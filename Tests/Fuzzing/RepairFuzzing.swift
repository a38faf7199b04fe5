internal import SMTP

/// The bytes are a trusted client's DATA. After repair they must be a message that a strict server accepts.
func fuzzRepair(_ bytes: [UInt8]) throws(Broken) {
    // Random mutation rarely produces an overlong line, so 0xfe stands for 400 copies of the byte before it.
    let pieces: [[UInt8]] = Reads(Array(bytes.prefix(4096))).map { piece in
        zip([UInt8(ascii: "x")] + piece, piece).flatMap { last, byte -> [UInt8] in
            byte == 0xfe ? Array(repeating: last, count: 400) : [byte]
        }
    }
    var collector = ContentCollector(maximumSize: .max, malformed: .repair)
    var content: [UInt8] = []
    let wire = pieces + [Array("\r\n.\r\n".utf8)]
    _ = wire.first { piece in piece.withUnsafeBytes { collector.feed($0, into: &content).isComplete } }
    guard !collector.isRefused else { return }
    try expect(wire.joined().starts(with: content + [0x2e, 0x0d, 0x0a]), "the collector changed the content")
    let stored = RawMessage(pieceCount: content.count / 97 + 1) { [content] in
        Array(content.dropFirst($0 * 97).prefix(97))
    }
    let defaults = MessageRepair.Defaults(domain: "example.com", author: Address(parsed: Array("a@example.com".utf8)))
    var repaired: [UInt8] = []
    MessageRepair.repair(ContentFraming.data(declaredSize: nil).unstuffed(stored), defaults: defaults) {
        repaired += $0
    }
    var strict = ContentCollector(maximumSize: .max)
    var output: [UInt8] = []
    repaired.withUnsafeBytes { strict.feed(chunk: $0, into: &output) }
    strict.finish(into: &output)
    let summary = strict.result
    guard summary.receivedCount < ContentCollector.maximumReceived else { return }
    try expect(summary.refusal == nil, "the repaired message is rejected: \(summary.refusal?.description ?? "")")
    try expect(summary.hasFrom, "the repaired message has no From")
}
