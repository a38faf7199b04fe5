import Node
import Primitives
import Routing
import SMTP

/// One simulated upstream: its capabilities and its current faults.
struct SimulatedUpstream {
    /// The upstream's current faults, each with its probability per opportunity.
    struct FaultProfile {
        var faults: [Fault: Double] = [:]
        static let healthy = FaultProfile()
    }

    static let possibleFaults: [Fault] = [
        .refuseConnect, .hangConnect, .greetPermanent, .greetTransient, .refuseEHLO, .failTLS, .drop, .hang, .nonsense,
        .close421, .staleConnection, .mailTransient, .mailPermanent, .mailRights, .recipientTransient,
        .recipientPermanent, .domainDown,
        .tooManyRecipients, .dataTransient, .dataPermanent, .contentRefused, .dotTransient, .dotPermanent,
        .dotUnanswered,
        .dotLost, .dotSlow,
    ]

    let name: String
    var settings: Upstream
    var faultProfile = FaultProfile.healthy
    /// The upstream's capabilities without any fault.
    let fullCapabilities: Capabilities
    /// The capabilities that the upstream currently offers.
    var capabilities: Capabilities
    private(set) var hasLackedEightBit = false
    private(set) var hasLackedUTF8 = false
    private(set) var hasLackedTLS = false
    private(set) var smallestSizeLimit = UInt64.max
    var connections: Set<UpstreamLinkID> = []
    /// The faults that keep single nodes from using this upstream, by node index.
    var barriers: [Int: ReachabilityFault] = [:]
    /// The nodes that have ever failed to connect to this upstream.
    var unreachableFrom: Set<Int> = []
    /// The reply to RCPT for each blocked domain, as if that domain's provider blocked this upstream.
    var blockedDomainReplies: [String: Reply] = [:]
    /// Like `blockedDomainReplies`, but the whole message is rejected at the final dot.
    var blockedDomainRepliesAtDot: [String: Reply] = [:]
    /// For scenarios: the recipient domains that the upstream cannot reach, and how long it takes to report that.
    var unreachableDomainDelays: [String: Duration] = [:]
    /// For scenarios: the reply to `refusedSenders`.
    var senderRefusal: Refusal?
    var refusedSenders: Set<[UInt8]> = []
    var incident: UpstreamIncident?
    /// The addresses that the upstream has rejected permanently, which nodes may therefore suppress.
    var rejectedAddresses: Set<[UInt8]> = []
    /// For scenarios: how many messages the upstream processes at once, and when those in progress finish.
    var concurrencyLimit = Int.max
    var processingEndTimes: [Instant] = []
    /// With direct delivery, the domains that were ever reported as nonexistent.
    var domainsReportedNonexistent: Set<String> = []

    init(_ settings: Upstream, fullCapabilities: Capabilities) {
        name = settings.name
        smallestSizeLimit = settings.maximumMessageSize?.bytes ?? .max
        self.settings = settings
        self.fullCapabilities = fullCapabilities
        capabilities = fullCapabilities
        hasLackedTLS = !fullCapabilities.requireTLS
    }

    /// An upstream's full capabilities.
    ///
    /// - Parameter number: Selects one of several different sets of extensions; nil for the basic set.
    static func fullCapabilities(_ number: Int?) -> Capabilities {
        var all = Capabilities()
        all.pipelining = true
        all.eightBitMIME = true
        all.smtputf8 = true
        all.enhancedStatusCodes = true
        all.supportsSize = true
        all.chunking = true
        guard let number else { return all }
        all.dsn = number % 2 == 0
        all.requireTLS = number != 1
        all.supportsPriority = number == 1
        if number != 0 { (all.recipientLimit, all.transactionsPerConnection, all.recipientDomainLimit) = (4, 3, 2) }
        return all
    }

    /// Whether the upstream ever lacked a capability that this message needs.
    func everLackedRequiredCapability(_ message: TrackedMessage) -> Bool {
        (message.isEightBit && hasLackedEightBit) || (message.isInternationalized && hasLackedUTF8)
            || (message.options.tls == .required && message.reversePath != nil && hasLackedTLS)
            || UInt64(message.content.count) + 100 > smallestSizeLimit
    }

    mutating func setCapabilities(_ new: Capabilities) {
        capabilities = new
        if !new.eightBitMIME { hasLackedEightBit = true }
        if !new.smtputf8 { hasLackedUTF8 = true }
        smallestSizeLimit = min(smallestSizeLimit, new.sizeLimit ?? .max)
    }

    /// Records a session that fell back to HELO, and so had no extensions.
    mutating func recordHELOFallback() {
        hasLackedEightBit = true
        hasLackedUTF8 = true
        hasLackedTLS = true
    }

    mutating func reduceCapabilities(_ random: inout SeededRandom) {
        var fewer = fullCapabilities
        if random.chance(0.5) { fewer.pipelining = false }
        if random.chance(0.5) { fewer.eightBitMIME = false }
        if random.chance(0.5) { fewer.smtputf8 = false }
        if random.chance(0.3) { fewer.sizeLimit = 1000 }
        if random.chance(0.3) { fewer.startTLS = true }
        setCapabilities(fewer)
    }
}

/// One unit of data that a client sends to an upstream.
enum ClientTransmission {
    case bytes([UInt8])
    case content([UInt8], Transaction)
    /// Content that is sent with BDAT.
    case chunk([UInt8], Transaction)
    case dot(Transaction)
    case handshake
    case end
}

/// The state of the upstream's end of one SMTP connection. `Server.swift` generates the replies and injects the faults.
struct ServerSessionState {
    enum Phase { case commands, content, closed, silent }

    var phase = Phase.commands
    var buffer: [UInt8] = []
    var reversePath: [UInt8]?
    var hasMailCommand = false
    var isEightBit = false
    var offeredCapabilities = Capabilities()
    /// MAIL had REQUIRETLS.
    var requiresTLS = false
    var recipients: [[UInt8]] = []
    /// The ESMTP parameters of each recipient's RCPT command.
    var recipientParameters: [[UInt8]: String] = [:]
    var content: [UInt8] = []
    var transaction: Transaction?
    /// The number of transactions that reached their final dot.
    var completedTransactionCount = 0

    mutating func reset() {
        hasMailCommand = false
        reversePath = nil
        recipients = []
        content = []
        transaction = nil
        isEightBit = false
        requiresTLS = false
        recipientParameters = [:]
    }

    /// Removes and returns the next complete line, without its CRLF.
    mutating func popLine() -> [UInt8]? {
        guard let end = buffer.firstIndex(of: 0x0a) else { return nil }
        var line = Array(buffer[..<end])
        if line.last == 0x0d { line.removeLast() }
        buffer.removeFirst(end + 1)
        return line
    }
}
