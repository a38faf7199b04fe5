/// What is given bytes that nobody would send in good faith: `ops/fuzz` searches for them with libFuzzer, `FuzzingTests`
/// replays what is kept in `Corpora`.
package enum FuzzTarget: String, CaseIterable, Sendable {
    /// A client speaks to the server's session: commands, content, chunks.
    case server
    /// An upstream answers the client's session.
    case client
    /// A trusted client's malformed message.
    case repair
    case reply
    case address
    /// A delivery report that comes back, and one that is written about hostile texts.
    case report
    /// The PROXY header.
    case proxy
    /// What another node of the cluster says.
    case frames
    /// The gossip record for egress failover.
    case egress
    /// What the store of another node says.
    case store
    /// The message history that another node sends.
    case history
    /// The scan of a journal after a crash, and what is saved of a damaged one.
    case journal
    case configuration
    /// Requests to send mail, as JSON and as forms.
    case json
    case form
    /// Of a request by a client of Amazon SES.
    case signature
    /// An HTML or plain body that gets tracking links.
    case html
    /// A stored batch of events.
    case events
    /// The response of an OAuth token endpoint.
    case token
    /// A regexp or cidr table of Postfix.
    case postfix
    /// A stored template, in every dialect.
    case template
    /// A segment's filter, and a stored contact.
    case filter

    /// A trap, an endless loop and too much memory show themselves; the rest is thrown.
    package func run(_ bytes: [UInt8]) throws(Broken) {
        switch self {
        case .server: try fuzzServer(bytes)
        case .client: try fuzzClient(bytes)
        case .repair: try fuzzRepair(bytes)
        case .reply: try fuzzReply(bytes)
        case .address: try fuzzAddress(bytes)
        case .report: try fuzzReport(bytes)
        case .proxy: try fuzzProxyHeader(bytes)
        case .frames: try fuzzFrames(bytes)
        case .egress: try fuzzEgressReport(bytes)
        case .store: try fuzzStoreMessage(bytes)
        case .history: try fuzzHistoryCopy(bytes)
        case .journal: try fuzzJournal(bytes)
        case .configuration: try fuzzConfiguration(bytes)
        case .json: try fuzzJSON(bytes)
        case .form: try fuzzForm(bytes)
        case .signature: try fuzzSignature(bytes)
        case .html: try fuzzTrackedBody(bytes)
        case .events: try fuzzEventBatch(bytes)
        case .token: try fuzzTokenResponse(bytes)
        case .postfix: try fuzzPostfixTable(bytes)
        case .template: try fuzzTemplate(bytes)
        case .filter: try fuzzFilter(bytes)
        }
    }
}

/// A promise that some bytes broke.
package struct Broken: Error, Hashable, CustomStringConvertible {
    package var description: String
    init(_ description: String) { self.description = description }
}

func expect(_ holds: Bool, _ promise: @autoclosure () -> String) throws(Broken) {
    if !holds { throw Broken(promise()) }
}

/// The first byte decides how the rest is cut into reads, so that a find is repeated exactly.
struct Reads: Sequence, IteratorProtocol {
    private var rest: ArraySlice<UInt8>
    private var state: UInt8

    init(_ bytes: [UInt8]) {
        state = bytes.first ?? 0
        rest = bytes.dropFirst()
    }

    mutating func next() -> [UInt8]? {
        guard !rest.isEmpty else { return nil }
        // Even: all at once. An odd one stays odd.
        let count = state & 1 == 0 ? rest.count : Int(state >> 3) + 1
        state = state &* 5 &+ 8
        defer { rest = rest.dropFirst(count) }
        return Array(rest.prefix(count))
    }
}
