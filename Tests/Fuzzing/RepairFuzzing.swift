internal import SMTP

/// The bytes are a trusted client's DATA. After repair they must be a message that a strict server accepts.
func fuzzRepair(_ bytes: [UInt8]) throws(Broken) {
    // Random mutation rarely produces an overlong line, so 0xfe stands for 400 copies of the byte before it.
    let pieces: [[UInt8]] = Reads(bytes).map { piece in
        if isLarge(bytes) { return piece }
        return zip([UInt8(ascii: "x")] + piece, piece).flatMap { last, byte -> [UInt8] in
            byte == 0xfe ? Array(repeating: last, count: 400) : [byte]
        }
    }
    var collector = ContentCollector(maximumSize: .max, malformedMailPolicy: .repair)
    var content: [UInt8] = []
    let wire = pieces + [Array("\r\n.\r\n".utf8)]
    _ = wire.first { piece in piece.withUnsafeBytes { collector.feed($0, into: &content).isComplete } }
    guard !collector.isRefused else { return }
    try expect(wire.joined().starts(with: content + [0x2e, 0x0d, 0x0a]), "the collector changed the content")
    let stored = RawMessage(pieceCount: content.count / 97 + 1) { [content] in
        Array(content.dropFirst($0 * 97).prefix(97))
    }
    let defaults = MessageRepair.AddressDefaults(
        domain: "example.com", author: Address(parsed: Array("a@example.com".utf8)))
    var repaired: [UInt8] = []
    MessageRepair.repair(ContentFraming.data(declaredSize: nil).unstuffed(stored), defaults: defaults) {
        repaired += $0
    }
    var strict = ContentCollector(maximumSize: .max)
    var output: [UInt8] = []
    repaired.withUnsafeBytes { strict.feed(chunk: $0, into: &output) }
    strict.finish(into: &output)
    let summary = strict.result
    guard summary.hopCount < ContentCollector.maximumReceivedFields else { return }
    // Parts within more than 32 multiparts keep their defects.
    if summary.refusal != nil, content.map({ $0 | 0x20 }).ranges(of: Array("multipart".utf8)).count > 32 { return }
    try expect(summary.refusal == nil, "the repaired message is rejected: \(summary.refusal?.description ?? "")")
    try expect(summary.hasFrom, "the repaired message has no From")
    try relay(output)
}

/// What happens to accepted content on its way out: new authors, the 7-bit conversion, and the digest for DKIM.
private func relay(_ accepted: [UInt8]) throws(Broken) {
    var content = accepted
    let author = Address(parsed: Array("author@example.com".utf8))
    HeaderSection.replaceAuthors(inStuffed: &content) { _ in author }
    for var converter in [SevenBitConverter(), SevenBitConverter(signing: content, isWhole: true)] {
        var digest = DKIMSigningInput(fuzzedKeys)
        for start in stride(from: 0, to: content.count, by: SevenBitConverter.lookaheadSize) {
            digest.append(converter.append(content[start...].prefix(SevenBitConverter.lookaheadSize)))
        }
        digest.append(converter.finish())
        _ = digest.end(behind: [])
    }
    try expect(!fuzzedKeys.isEmpty, "no DKIM key can be generated")
}

private let fuzzedKeys = DomainKeys(
    [SigningKey.generate(.ed25519)].compactMap { $0.map { DomainKey(domain: "example.com", selector: "s", key: $0) } })
