internal import Configuration
internal import Primitives
internal import Routing
internal import SMTP

/// The parsed replies must not depend on how the bytes are split into reads.
func fuzzReply(_ bytes: [UInt8]) throws(Broken) {
    let whole = replies(in: [Array(bytes.dropFirst())])
    let cut = replies(in: Array(Reads([(bytes.first ?? 0) | 1] + bytes.dropFirst())))
    try expect(whole.replies == cut.replies && whole.failure == cut.failure, "\(whole), and in pieces \(cut)")
    for reply in whole.replies { _ = Capabilities(ehlo: reply) }
    let quoted = EchoedCommandText(addresses: [Address(parsed: Array("ann@a.example".utf8))], names: ["us.example"])
    for reply in whole.replies.prefix(8) {
        _ = ReplyClassifier.standard.classify(reply, at: .rcpt, provider: nil, quoting: quoted)
    }
    guard let id = QuotedReply.remoteID(ofAccepting: bytes[...]) else { return }
    try expect(!id.isEmpty && !id.utf8.contains(0x20), "the queue id \(id) is not one word")
}

private func replies(in reads: [[UInt8]]) -> (replies: [Reply], failure: String) {
    var parser = ReplyParser()
    var found: [Reply] = []
    for read in reads {
        var rest = read[...]
        while !rest.isEmpty {
            do {
                let (consumed, reply) = try rest.withUnsafeBytes { try parser.next($0) }
                rest = rest.dropFirst(consumed)
                if let reply { found.append(reply) }
            } catch {
                return (found, "\(error)")
            }
        }
    }
    return (found, "")
}

/// A parsed address must be valid, and must parse again to the same value.
func fuzzAddress(_ bytes: [UInt8]) throws(Broken) {
    _ = XText.decode(bytes)
    guard let address = try? Address(path: bytes) else { return }
    try check(address)
    let again = try? Address(path: [0x3c] + address.bytes + [0x3e])
    try expect(again == address, "\(address) is read as \(again?.description ?? "nothing")")
}

/// The input is parsed as a report, and is also the upstream's reply and the returned header of a generated report.
func fuzzReport(_ bytes: [UInt8]) throws(Broken) {
    let received = ReceivedReport(message: bytes, hasNullSender: true)
    let parts = bytes.split(separator: 0, maxSplits: 2, omittingEmptySubsequences: false).map { Array($0) }
    let ann = Address(parsed: Array("ann@a.example".utf8))
    let named = (try? Address(path: parts[0])) ?? ann
    var recipient = DeliveryReport.Recipient(
        named, .refused, reply: Reply(550, nil, text: parts.last ?? []),
        remote: String(decoding: parts[0].prefix(300), as: UTF8.self))
    recipient.original = parts[0].filter { $0 > 0x20 && $0 < 0x7f }
    var original: [UInt8] = []
    var collector = ContentCollector(maximumSize: 25 << 20)
    // Only content that was accepted from a client is ever returned.
    let isWhole = (parts.last ?? []).withUnsafeBytes { bytes in
        collector.feed(chunk: bytes, into: &original)
        collector.finish(into: &original)
        return !collector.isRefused
    }
    if !isWhole { original = [] }
    var report = DeliveryReport(
        id: MessageID(.zero), date: WallTime(milliseconds: 0), from: ann, to: ann, reportingHost: "relay.example",
        originalID: MessageID(.zero), arrival: WallTime(milliseconds: 0), recipients: [recipient],
        original: bytes.count % 2 == 0 ? .header(original) : .whole(original))
    report.quotedExplanation = received?.plain?.explanationExcerpt ?? ""
    let content = report.content()
    try checkContent(content.bytes)
    try expect(ReceivedReport(message: content.bytes) != nil, "its own report is none")
}

/// Bytes after a PROXY header must not change how it is parsed.
func fuzzProxyHeader(_ bytes: [UInt8]) throws(Broken) {
    func parse(_ bytes: some Collection<UInt8>) -> ProxyHeader.ParseResult {
        Array(bytes).withUnsafeBytes { ProxyHeader.parse($0) }
    }
    let whole = parse(bytes)
    if case .header(_, let length) = whole {
        try expect(length <= bytes.count && parse(bytes.prefix(length)) == whole, "\(whole) is longer than itself")
        try expect(parse(bytes.prefix(length - 1)) == .incomplete, "\(whole) ends before its end")
    }
    try expect(whole != .incomplete || bytes.count < 4200, "it waits for more behind \(bytes.count) bytes")
}

func fuzzConfiguration(_ bytes: [UInt8]) throws(Broken) {
    let reading = Configuration.read(bytes)
    try expect((reading.configuration == nil) == !reading.errors.isEmpty, "neither a configuration nor an error")
    for problem in reading.errors + reading.warnings { try expect(!"\(problem)".isEmpty, "a problem without a word") }
    guard let text = try? ConfigurationText(bytes) else { return }
    try expect(text.bytes == bytes, "the text was not preserved")
    let own = "{ node: { name: 'b' }, // b\n smtp: { hostname: 'b', listeners: [{ address: '10.0.0.2:25' }] } }"
    let merged = try? ConfigurationText(Array(own.utf8)).adoptingSharedSettings(of: text)
    try expect(merged != nil, "merging broke the syntax")
}
