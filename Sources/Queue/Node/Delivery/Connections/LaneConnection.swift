internal import Primitives
internal import Routing
internal import SMTP

/// A connection to an upstream, as the node sees it.
struct LaneConnection: Sendable {
    /// A transaction that was assigned to the connection.
    struct AssignedTransaction: Sendable {
        let id: UInt64
        let job: JobKey
        let attempt: UInt32
        let recipients: [UInt32]
        let provider: ProviderID
        let isRetry: Bool
        var began: Instant
        let queued: Instant
        var isDotSent = false
        /// The transaction waits behind one whose final dot is unsent, so the upstream has seen none of it.
        var isAwaitingStart = false
        /// Set when the transaction has stalled (`NodeStalls.swift`): a synthetic reply to record in place of the missing one.
        @BoxedOptional var stallReply: Reply? = nil

        /// Marks the transaction as started. If it had to wait, its duration is measured from now.
        mutating func begin(at now: Instant) {
            if isAwaitingStart { began = now }
            isAwaitingStart = false
        }
    }

    /// The facts about a connection that are needed to process its results, even after it has closed.
    struct ResultOrigin: Sendable {
        let lane: UpstreamID
        /// Whether the connection is a direct one to a recipient domain's host.
        let isDirect: Bool
        var remote = ""
        /// An index into the upstream's `sourceAddresses`; nil if the system chose the address.
        var sourceAddressIndex: Int?
        /// Whether the upstream supports DSN, and so sends success reports itself (RFC 3461 §5.2.1).
        var upstreamSupportsDSN = false
        /// See `ConnectionFacts`.
        var hasOtherAddress = false
        /// Whether an earlier transaction of the session has got past `MAIL`.
        var hasAcceptedSender = false

        var host: String { String(remote[..<(remote.lastIndex(of: "[") ?? remote.endIndex)]) }
    }

    let lane: UpstreamID
    @BoxedOptional var direct: DirectSession? = nil
    /// For a direct connection that only tests the network, its domain.
    @BoxedOptional var probedDomain: String? = nil
    var resultOrigin: ResultOrigin
    /// The greylisted job whose source address was requested for this connection.
    var greylistedJob: JobKey?
    /// The address that has deferred the job for which this connection is opened.
    @BoxedOptional var avoidedAddress: DeferringAddress? = nil
    var isReady = false
    var capabilities = Capabilities()
    /// The lower of the announced and the configured message size limit.
    var sizeLimit: UInt64?
    /// The lower of the announced and the configured number of transactions per connection.
    var messageLimit = Int.max
    /// Whether the connection uses TLS with a verified certificate.
    var hasVerifiedCertificate = false
    var currentAssignment: AssignedTransaction?
    /// The transaction that is pipelined behind the final dot of `currentAssignment`.
    var pipelinedAssignment: AssignedTransaction?
    var transactionCount = 0
    var idleSince: Instant
    /// When the last transaction ended, or the current one last made progress.
    var lastProgress: Instant

    init(lane: UpstreamID, isDirect: Bool, at now: Instant) {
        self.lane = lane
        resultOrigin = ResultOrigin(lane: lane, isDirect: isDirect)
        idleSince = now
        lastProgress = now
    }
}

extension LaneConnection {
    var assignments: [AssignedTransaction] { [currentAssignment, pipelinedAssignment].compactMap { $0 } }

    mutating func takeCurrent(_ transaction: UInt64) -> AssignedTransaction? {
        currentAssignment?.id == transaction ? currentAssignment.take() : nil
    }
    mutating func takeNext(_ transaction: UInt64) -> AssignedTransaction? {
        pipelinedAssignment?.id == transaction ? pipelinedAssignment.take() : nil
    }
    mutating func recordStall(_ reply: Reply) { currentAssignment?.stallReply = reply }
    mutating func recordAcceptedSender() { resultOrigin.hasAcceptedSender = true }
    mutating func avoid(_ address: DeferringAddress?) { avoidedAddress = address }
    mutating func endProbe() { probedDomain = nil }

    /// Whether another transaction may be pipelined behind the current one.
    var mayPipeline: Bool { pipelinedAssignment == nil && capabilities.pipelining && transactionCount < messageLimit }

    /// The rejection to report if the upstream lacks a capability that this message needs; nil if it can carry the
    /// message. It is `mutating` to avoid a copy of the connection.
    mutating func missingCapabilityReply(
        for message: borrowing Message, to recipients: [UInt32], mayDowngrade: Bool
    ) -> Reply? {
        if !capabilities.smtputf8, message.needsSMTPUTF8(for: recipients),
            !mayDowngrade || !message.hasASCIIEnvelope(for: recipients)
        {
            return Reply(550, 5, 6, 7, "The next server does not support internationalized mail (SMTPUTF8)")
        }
        // REQUIRETLS is not enforced for bounces, so that they are not lost (RFC 8689 §5).
        if message.options.tls == .required, message.reversePath != nil {
            if !capabilities.requireTLS {
                return Reply(550, 5, 7, 30, "REQUIRETLS support required, and the next server does not offer it")
            }
            if !hasVerifiedCertificate {
                return Reply(550, 5, 7, 10, "Encryption needed, and the next server's certificate is not verified")
            }
        }
        // This check applies only to connections that cannot convert content to 7 bits. The connections that `Relay` makes can.
        if message.isEightBit, !capabilities.eightBitMIME {
            return Reply(550, 5, 6, 3, "The next server does not support 8-bit mail (8BITMIME)")
        }
        if let sizeLimit, message.contentByteCount > sizeLimit {
            return Reply(552, 5, 3, 4, "The message is larger than the next server accepts (\(sizeLimit) bytes)")
        }
        return nil
    }
}

extension Message {
    /// Whether upstreams that could not carry this job may be able to once the message is converted to ASCII.
    func benefitsFromASCIIDowngrade(_ job: Job) -> Bool {
        job.incapableUpstreams != 0 && needsSMTPUTF8(for: job.recipients) && hasASCIIEnvelope(for: job.recipients)
    }

    /// Whether the sender and these recipients can be written in ASCII. Domains can be converted, but local parts cannot.
    fileprivate func hasASCIIEnvelope(for chosen: [UInt32]) -> Bool {
        reversePath?.withASCIIDomain.isInternationalized != true
            && !chosen.contains { recipients[Int($0)].address.withASCIIDomain.isInternationalized }
    }

    /// Whether the header, the sender or one of these recipients needs SMTPUTF8. Older versions flagged the header of
    /// every message submitted with SMTPUTF8, so the flag is ignored for 7-bit content.
    fileprivate func needsSMTPUTF8(for chosen: [UInt32]) -> Bool {
        (isInternationalized && isEightBit) || reversePath?.isInternationalized == true
            || chosen.contains { recipients[Int($0)].address.isInternationalized }
    }
}
