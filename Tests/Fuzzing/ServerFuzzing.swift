internal import Primitives
internal import SMTP

/// Drives a `ServerSession` as `SMTPSession` does, without a connection.
private struct FuzzedServer: ~Copyable {
    private enum Awaited { case command, content, chunk(UInt64, isLast: Bool), skipped(UInt64), nothing }

    private var session: ServerSession
    private var scanner: CommandLineScanner
    private var awaited = Awaited.command
    private var input: [UInt8] = []
    private var collector = ContentCollector(maximumSize: 0)
    private var content: [UInt8] = []
    private var envelope: Envelope?
    private let choices: UInt8

    init(choices: UInt8, maximumSize: UInt64, maximumRecipients: Int) {
        self.choices = choices
        var policy = ServerPolicy(
            hostname: "relay.example", maximumMessageSize: maximumSize, maximumRecipients: maximumRecipients,
            maximumMessagesPerSession: 10, offersStartTLS: true, mayRelay: choices & 2 == 0, reportDomain: "b.example")
        policy.authentication = ServerPolicy.Authentication(
            isRequired: false, isOfferedWithoutTLS: true, mechanisms: ["PLAIN", "LOGIN"])
        policy.allowsXClient = choices & 4 == 0
        policy.futureReleaseLimit = FutureReleaseLimit(.days(1), now: WallTime(milliseconds: 0))
        session = ServerSession(policy: policy, client: ClientInfo(address: "192.0.2.1"))
        scanner = CommandLineScanner(maximumLength: policy.maximumLineLength)
    }

    /// Consumes one read. Returns false once the session has ended.
    mutating func take(_ bytes: [UInt8]) throws(Broken) -> Bool {
        input += bytes
        while !input.isEmpty {
            let before = input.count
            switch awaited {
            case .nothing: return false
            case .command: if try !takeCommand() { return !isOver }
            case .content: try takeContent()
            case .chunk(let count, let isLast): try takeChunk(count, isLast: isLast)
            case .skipped(let count):
                let taken = min(UInt64(input.count), count)
                input.removeFirst(Int(taken))
                awaited = taken == count ? .command : .skipped(count - taken)
            }
            try expect(input.count < before || isOver, "it reads on without taking anything")
        }
        return !isOver
    }

    private var isOver: Bool { if case .nothing = awaited { true } else { false } }

    /// Returns false if more input is needed.
    private mutating func takeCommand() throws(Broken) -> Bool {
        let found = input.withUnsafeBytes { scanner.next(in: $0, from: 0) }
        let action: ServerSession.Action
        let end: Int
        switch found {
        case .incomplete(let next):
            input.removeFirst(next)
            let most = session.policy.maximumLineLength
            try expect(input.count <= most, "\(input.count) bytes are kept of a line")
            return false
        case .line(let line, let next):
            end = next
            let isFollowed = next < input.count
            action = input.withUnsafeBytes { all in
                session.receive(
                    line: UnsafeRawBufferPointer(rebasing: all[line]), isFollowed: isFollowed,
                    reportRefusal: { _ in nil })
            }
        case .overlong(let next): (action, end) = (session.refuse(.overlong), next)
        case .bareLineFeed(let next): (action, end) = (session.refuse(.bareLineFeed), next)
        }
        input.removeFirst(end)
        try carryOut(action)
        return true
    }

    private mutating func carryOut(_ action: ServerSession.Action) throws(Broken) {
        switch action {
        case .reply(let reply, _): try check(reply)
        case .close(let reply):
            try check(reply)
            awaited = .nothing
        case .startTLS(let reply):
            try check(reply)
            input = []
            if choices & 8 == 0 {
                session.tlsStarted(TLSInfo(version: "TLSv1.3", cipher: "TLS_AES_128_GCM_SHA256"))
            } else {
                try check(session.tlsUnavailable())
            }
        case .authenticate(_, let initial):
            if initial == nil { return try check(session.challenge("VXNlcm5hbWU6")) }
            try carryOut(session.authenticationFailed(Reply(535, 5, 7, 8, "No")))
        case .respond(let text):
            let user = AuthenticatedUser(name: "ann")
            try carryOut(
                text.isEmpty
                    ? session.authenticationFailed(Reply(421, 4, 7, 0, "No more")) : session.authenticated(as: user))
        case .startOver(let override):
            var policy = session.policy
            policy.mayRelay = false
            session.resetForProxiedClient(policy, ClientInfo(address: "192.0.2.9", name: override.name.value ?? []))
            try check(session.greeting)
        case .collectMessage(let envelope, let reply):
            try check(reply)
            try begin(envelope)
            awaited = .content
        case .collectChunk(let envelope, let chunk):
            if self.envelope == nil { try begin(envelope) }
            awaited = .chunk(chunk.byteCount, isLast: chunk.isLast)
            if chunk.byteCount == 0 { try takeChunk(0, isLast: chunk.isLast) }
        case .skipChunk(let count, let reply):
            try check(reply)
            awaited = count > 0 ? .skipped(count) : .command
        }
        // An abandoned BDAT transfer must leave no state behind.
        if case .command = awaited, !session.awaitsChunk { envelope = nil }
    }

    private mutating func begin(_ envelope: Envelope) throws(Broken) {
        self.envelope = envelope
        collector = ContentCollector(
            maximumSize: session.policy.maximumMessageSize, headerFields: [Array("idempotency-key".utf8)],
            body: envelope.body)
        content = []
        let mayRelay = session.mayRelay || envelope.recipients.allSatisfy { $0.domainKey == "b.example" }
        try expect(mayRelay, "a stranger's mail goes to \(envelope.recipients)")
        try expect((1...session.policy.maximumRecipients).contains(envelope.recipients.count), "so many recipients")
        for address in envelope.recipients + [envelope.reversePath].compactMap({ $0 }) { try check(address) }
    }

    private mutating func takeContent() throws(Broken) {
        let (consumed, isComplete) = input.withUnsafeBytes { collector.feed($0, into: &content) }
        input.removeFirst(consumed)
        if isComplete { try endMessage() }
    }

    private mutating func takeChunk(_ count: UInt64, isLast: Bool) throws(Broken) {
        let taken = Int(min(count, UInt64(input.count)))
        input.withUnsafeBytes { all in
            collector.feed(chunk: UnsafeRawBufferPointer(rebasing: all[..<taken]), into: &content)
        }
        input.removeFirst(taken)
        if UInt64(taken) < count {
            awaited = .chunk(count - UInt64(taken), isLast: isLast)
        } else if isLast {
            collector.finish(into: &content)
            try endMessage()
        } else {
            session.chunkEnded(refusal: collector.refusal)
            awaited = .command
            if collector.refusal != nil { envelope = nil }
        }
    }

    private mutating func endMessage() throws(Broken) {
        if let refusal = collector.refusal {
            try check(refusal)
            session.messageEnded(refusal)
        } else {
            try checkContent(content)
            _ = collector.result
            session.messageEnded(Reply(250, 2, 0, 0, "Ok"))
        }
        envelope = nil
        awaited = .command
    }
}

/// A reply must parse as exactly one reply, whatever client input it quotes.
func check(_ reply: Reply) throws(Broken) {
    var bytes: [UInt8] = []
    reply.append(to: &bytes)
    var parser = ReplyParser()
    let found = try? bytes.withUnsafeBytes { try parser.next($0) }
    try expect(found?.consumed == bytes.count && found?.reply?.code == reply.code, "a reply that is not one: \(reply)")
}

func check(_ address: Address) throws(Broken) {
    try expect(!address.bytes.contains { $0 < 0x20 || $0 == 0x7f }, "an address with a control character: \(address)")
    // Without the angle brackets.
    try expect(address.bytes.count <= Address.Limit.path - 2, "an address of \(address.bytes.count) octets")
}

/// Dot-stuffed content must be one message to any server: no line is a lone dot, and only CRLF ends a line.
func checkContent(_ content: [UInt8]) throws(Broken) {
    var start = 0
    for (index, byte) in content.enumerated() {
        if byte == 0x0d { try expect(index + 1 < content.count && content[index + 1] == 0x0a, "a bare CR") }
        guard byte == 0x0a else { continue }
        try expect(index > start && content[index - 1] == 0x0d, "a bare LF")
        try expect(index - start != 2 || content[start] != 0x2e, "a line that is the final dot")
        try expect(index - start <= ContentCollector.maximumLineLength + 1, "a line of \(index - start) octets")
        start = index + 1
    }
    try expect(start == content.count, "the last line does not end")
}

func fuzzServer(_ bytes: [UInt8]) throws(Broken) {
    let (size, recipients): (UInt64, Int) = isLarge(bytes) ? (25 << 20, 50_000) : (4000, 5)
    var server = FuzzedServer(choices: bytes.first ?? 0, maximumSize: size, maximumRecipients: recipients)
    for read in Reads(bytes) { if try !server.take(read) { return } }
}
