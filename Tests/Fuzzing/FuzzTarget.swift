/// The parsers of untrusted input. `ops/fuzz` searches for failing inputs with libFuzzer, and `FuzzingTests` replays
/// the inputs in `Corpora`.
package enum FuzzTarget: String, CaseIterable, Sendable {
    /// A client's commands, content and chunks for `ServerSession`.
    case server
    /// An upstream's replies for `ClientSession`.
    case client
    /// A trusted client's malformed message.
    case repair
    case reply
    case address
    /// A received delivery report, and a generated one that quotes hostile text.
    case report
    /// The PROXY header.
    case proxy
    /// A message from another node of the cluster.
    case frames
    /// The gossip record for egress failover.
    case egress
    /// The gossip record for sender reputation, and a message that may be a copy.
    case senders
    /// A replication message from another node's store.
    case store
    /// Upstreams' reports as nodes pass them to each other, and the responses.
    case feedback
    /// The message history that another node sends.
    case history
    /// The scan of a journal after a crash, and the salvage of a damaged one.
    case journal
    case configuration
    /// A configuration file that `baton setup` changes.
    case editing
    /// Requests to send mail, as JSON and as forms.
    case json
    case form
    /// The signature of a request from an Amazon SES client.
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
    /// A file of contacts, unsubscribes or suppressions.
    case table
    /// An IMAP server's responses, and the headers in them.
    case imap

    /// Throws if an invariant is violated. Traps, endless loops and excessive memory use are detected by the fuzzer.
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
        case .senders: try fuzzSenders(bytes)
        case .store: try fuzzStoreMessage(bytes)
        case .feedback: try fuzzPeerFeedback(bytes)
        case .history: try fuzzHistoryCopy(bytes)
        case .journal: try fuzzJournal(bytes)
        case .configuration: try fuzzConfiguration(bytes)
        case .editing: try fuzzConfigurationEdits(bytes)
        case .json: try fuzzJSON(bytes)
        case .form: try fuzzForm(bytes)
        case .signature: try fuzzSignature(bytes)
        case .html: try fuzzTrackedBody(bytes)
        case .events: try fuzzEventBatch(bytes)
        case .token: try fuzzTokenResponse(bytes)
        case .postfix: try fuzzPostfixTable(bytes)
        case .template: try fuzzTemplate(bytes)
        case .filter: try fuzzFilter(bytes)
        case .imap: try fuzzIMAP(bytes)
        case .table: try fuzzImportedTable(bytes)
        }
    }
}

/// An invariant that an input violated.
package struct Broken: Error, Hashable, CustomStringConvertible {
    package var description: String
    init(_ description: String) { self.description = description }
}

func expect(_ holds: Bool, _ promise: @autoclosure () -> String) throws(Broken) {
    if !holds { throw Broken(promise()) }
}

/// Whether the input is from the large seeds of `ops/fuzz`. Harnesses give small inputs small limits, so that they reach them.
func isLarge(_ bytes: [UInt8]) -> Bool { bytes.count > 8192 }

/// The first byte decides how the rest is split into reads, so that a failure is reproducible.
struct Reads: Sequence, IteratorProtocol {
    private var rest: ArraySlice<UInt8>
    private var state: UInt8

    init(_ bytes: [UInt8]) {
        state = bytes.first ?? 0
        rest = bytes.dropFirst()
    }

    mutating func next() -> [UInt8]? {
        guard !rest.isEmpty else { return nil }
        // Even: full reads. An odd one stays odd.
        let count = state & 1 == 0 ? 16 << 10 : Int(state >> 3) + 1
        state = state &* 5 &+ 8
        defer { rest = rest.dropFirst(count) }
        return Array(rest.prefix(count))
    }
}
