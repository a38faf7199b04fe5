import Node
import Primitives
import Routing
import SMTP

/// One upstream: what it is like, and what is wrong with it at present.
struct SimulatedUpstream {
    /// How likely each fault strikes at each opportunity, for a while.
    struct Mood {
        var faults: [Fault: Double] = [:]
        static let healthy = Mood()
    }

    /// Faults that a mood can consist of.
    static let moodFaults: [Fault] = [
        .refuseConnect, .hangConnect, .greetPermanent, .greetTransient, .refuseEHLO, .failTLS, .drop, .hang, .nonsense,
        .close421, .staleConnection, .mailTransient, .mailPermanent, .mailRights, .recipientTransient,
        .recipientPermanent, .domainDown,
        .tooManyRecipients, .dataTransient, .dataPermanent, .contentRefused, .dotTransient, .dotPermanent,
        .dotUnanswered,
        .dotLost, .dotSlow,
    ]

    let name: String
    var settings: Upstream
    var mood = Mood.healthy
    /// What it offers when nothing is wrong with it.
    let whole: Capabilities
    /// What it offers now.
    var capabilities: Capabilities
    private(set) var hasLackedEightBit = false
    private(set) var hasLackedUTF8 = false
    private(set) var hasLackedTLS = false
    private(set) var smallestLimit = UInt64.max
    /// Connections as the nodes have them.
    var connections: Set<LinkID> = []
    /// What keeps single nodes from using it, by their index.
    var barriers: [Int: Barrier] = [:]
    /// The nodes that have failed to connect to it at some time.
    var unreachableFrom: Set<Int> = []
    /// Of these domains it says so, for whatever recipient: its provider has something against it.
    var blocks: [String: Reply] = [:]
    /// The same, said of the whole message at its final dot.
    var blocksAtDot: [String: Reply] = [:]
    /// For scenarios: recipient domains that it can't reach, and how long it takes to say so.
    var unreachable: [String: Duration] = [:]
    /// For scenarios: what it says to these senders.
    var refusal: Refusal?
    var refusedSenders: Set<[UInt8]> = []
    /// Addresses that it has rejected permanently, which nodes may therefore suppress.
    var everRejected: Set<[UInt8]> = []
    /// For scenarios: how many messages it processes at once, and when it finishes those in progress.
    var concurrencyLimit = Int.max
    var busyUntil: [Instant] = []
    /// Delivering directly, it once found no such domain.
    var everUnknown: Set<String> = []
    /// By a person, and a node alone knows it.
    var isSwitchedOff = false

    init(_ settings: Upstream, whole: Capabilities) {
        name = settings.name
        smallestLimit = settings.maximumMessageSize?.bytes ?? .max
        self.settings = settings
        self.whole = whole
        capabilities = whole
        hasLackedTLS = !whole.requireTLS
    }

    /// - Parameter number: Which one it is, of several that differ; nil for those that are all alike.
    static func whole(_ number: Int?) -> Capabilities {
        var all = Capabilities()
        all.pipelining = true
        all.eightBitMIME = true
        all.smtputf8 = true
        all.enhancedStatusCodes = true
        all.size = true
        all.chunking = true
        guard let number else { return all }
        all.dsn = number % 2 == 0
        all.requireTLS = number != 1
        all.priority = number == 1
        if number != 0 { (all.recipientLimit, all.messageLimit, all.domainLimit) = (4, 3, 2) }
        return all
    }

    /// Whether, at some time, it had not what this message needs.
    func everLacked(_ message: BookedMessage) -> Bool {
        (message.isEightBit && hasLackedEightBit) || (message.isInternationalized && hasLackedUTF8)
            || (message.options.tls == .required && message.reversePath != nil && hasLackedTLS)
            || UInt64(message.content.count) + 100 > smallestLimit
    }

    mutating func offer(_ new: Capabilities) {
        capabilities = new
        if !new.eightBitMIME { hasLackedEightBit = true }
        if !new.smtputf8 { hasLackedUTF8 = true }
        smallestLimit = min(smallestLimit, new.sizeLimit ?? .max)
    }

    /// Greeted by HELO it offers nothing.
    mutating func offerNothing() {
        hasLackedEightBit = true
        hasLackedUTF8 = true
        hasLackedTLS = true
    }

    mutating func reduce(_ random: inout SeededRandom) {
        var fewer = whole
        if random.chance(0.5) { fewer.pipelining = false }
        if random.chance(0.5) { fewer.eightBitMIME = false }
        if random.chance(0.5) { fewer.smtputf8 = false }
        if random.chance(0.3) { fewer.sizeLimit = 1000 }
        if random.chance(0.3) { fewer.startTLS = true }
        offer(fewer)
    }
}

/// What travels to an upstream.
enum ToServer {
    case bytes([UInt8])
    case content([UInt8], Transaction)
    /// The same behind BDAT.
    case chunk([UInt8], Transaction)
    case dot(Transaction)
    case handshake
    case end
}

/// What an upstream's end of a connection says to what arrives, one command at a time. It judges nothing by itself: all
/// faults come from the `Mood`.
struct ServerDialogue {
    enum Phase { case commands, content, over, silent }

    var phase = Phase.commands
    var buffer: [UInt8] = []
    var reversePath: [UInt8]?
    var hasMail = false
    var isEightBit = false
    var isInternationalized = false
    /// What this connection was told of.
    var offers = Capabilities()
    /// MAIL had REQUIRETLS.
    var isProtected = false
    var recipients: [[UInt8]] = []
    /// What RCPT said of each of them behind its address.
    var asked: [[UInt8]: String] = [:]
    var content: [UInt8] = []
    var transaction: Transaction?
    /// Transactions whose dot came.
    var completed = 0

    mutating func reset() {
        hasMail = false
        reversePath = nil
        recipients = []
        content = []
        transaction = nil
        isEightBit = false
        isInternationalized = false
        isProtected = false
        asked = [:]
    }

    /// The next whole line, without its CRLF.
    mutating func line() -> [UInt8]? {
        guard let end = buffer.firstIndex(of: 0x0a) else { return nil }
        var line = Array(buffer[..<end])
        if line.last == 0x0d { line.removeLast() }
        buffer.removeFirst(end + 1)
        return line
    }
}
