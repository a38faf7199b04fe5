internal import SMTP

/// Drives a `ClientSession` as `UpstreamConnection` does. It sends two messages, if the upstream's replies allow it.
private struct FuzzedClient: ~Copyable {
    private(set) var session: ClientSession
    private var begun = 0
    private var dots: Set<UInt64> = []
    private var finished: Set<UInt64> = []
    private(set) var closes = 0

    init(choices: UInt8) {
        session = ClientSession(
            ClientSession.Configuration(
                helo: "us.example", tls: choices & 2 == 0 ? .off : .opportunistic, pipelining: choices & 4 == 0,
                chunking: choices & 8 != 0, mechanisms: choices & 16 == 0 ? [] : ["PLAIN"]))
    }

    mutating func take(_ bytes: [UInt8]) throws(Broken) {
        var actions: [ClientSession.Action] = []
        bytes.withUnsafeBytes { session.receive($0, &actions) }
        try carryOut(actions)
    }

    mutating func handle(_ event: ClientSession.Event) throws(Broken) {
        var actions: [ClientSession.Action] = []
        session.handle(event, &actions)
        try carryOut(actions)
    }

    private mutating func carryOut(_ actions: [ClientSession.Action]) throws(Broken) {
        for action in actions {
            if case .finished(let result) = action {
                try check(result)
                continue
            }
            try expect(closes == 0, "\(action) after it closed")
            switch action {
            case .write(let bytes):
                let commands = String(decoding: bytes, as: UTF8.self).split(separator: "\r\n")
                try expect(bytes.suffix(2) == [0x0d, 0x0a] && !commands.contains { $0.contains("\n") }, "\(commands)")
            case .sendContent(let id): try handle(.contentSent(id, chunks: session.sendsChunks ? 1 : 0))
            case .writeDot(let id): try expect(dots.insert(id).inserted, "a second dot")
            case .startTLS: try handle(.tlsStarted)
            case .authenticate(_, let challenge):
                try handle(.authenticate(challenge == nil ? "AGEAYg==" : nil, isComplete: true))
            case .ready: try begin()
            case .close: closes += 1
            case .wait, .failed, .finished: break
            }
        }
    }

    private mutating func begin() throws(Broken) {
        while begun < 2, session.mayBeginTransaction {
            begun += 1
            let id = UInt64(begun)
            let recipients = ["ann@b.example", "bob@b.example"].map { Address(parsed: Array($0.utf8)) }
            try handle(.begin(TransactionRequest(id: id, reversePath: nil, recipients: recipients, size: 100)))
            try handle(.permitFinalDot(id))
        }
    }

    private mutating func check(_ result: TransactionResult) throws(Broken) {
        try expect(finished.insert(result.id).inserted, "finished twice")
        try expect(result.recipients.count == 2, "\(result.recipients.count) of 2 recipients have a result")
        for recipient in result.recipients {
            switch recipient.outcome {
            case .delivered(let reply):
                try expect(dots.contains(result.id) && reply.code / 100 == 2, "delivered without a dot: \(reply)")
            case .unanswered: try expect(dots.contains(result.id), "unanswered without a dot")
            case .notSent(.tooManyRecipients, _): break
            case .notSent: try expect(!dots.contains(result.id), "not sent, and its dot was")
            case .deferred, .failed: break
            }
        }
    }

    func checkEnd() throws(Broken) {
        try expect(closes == 1, "closed \(closes) times")
        try expect(finished.count == begun, "\(finished.count) of \(begun) transactions finished")
    }
}

func fuzzClient(_ bytes: [UInt8]) throws(Broken) {
    var client = FuzzedClient(choices: bytes.first ?? 0)
    for read in Reads(bytes) where !client.session.isClosed { try client.take(read) }
    if !client.session.isClosed { try client.handle(.connectionEnded("the end")) }
    try client.checkEnd()
}
