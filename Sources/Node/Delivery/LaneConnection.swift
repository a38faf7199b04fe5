internal import Primitives
internal import Routing
internal import SMTP

/// A connection to an upstream, as the node sees it.
struct LaneConnection: Sendable {
    /// A transaction that was handed to it.
    struct Handed: Sendable {
        let id: UInt64
        let job: JobKey
        let attempt: UInt32
        let recipients: [UInt32]
        let provider: ProviderID
        let isRetry: Bool
        var began: Instant
        let queued: Instant
        var isDotSent = false
        /// It waits behind a transaction whose dot is not out yet: the upstream has seen nothing of it.
        var isAhead = false

        /// Its commands go out now, if they had to wait.
        mutating func begin(at now: Instant) {
            if isAhead { began = now }
            isAhead = false
        }
    }

    /// What the results of its transactions need of it, also once it has ended.
    struct Source: Sendable {
        let lane: Int
        /// It was opened for one domain, at an upstream that delivers directly.
        let isDirect: Bool
        var remote = ""
        /// An index into the upstream's `sourceAddresses`; nil if the system chose the address.
        var localAddress: Int?
        /// The upstream tells the senders of what it takes what becomes of it (RFC 3461 §5.2.1).
        var isReportedOn = false
    }

    let lane: Int
    /// The one that it was opened for, at an upstream that delivers directly.
    let domain: DomainKey?
    var source: Source
    /// The greylisted job whose source address was requested for this connection.
    var openedFor: JobKey?
    var isReady = false
    var capabilities = Capabilities()
    /// The upstream's and the configuration's, the lower of the two.
    var sizeLimit: UInt64?
    /// Likewise; transactions.
    var messageLimit = Int.max
    /// It is encrypted, and its certificate was verified.
    var isVerified = false
    var present: Handed?
    /// Pipelined behind the present one's final dot.
    var next: Handed?
    var used = 0
    var idleSince: Instant

    init(lane: Int, for domain: DomainKey?, at now: Instant) {
        self.lane = lane
        self.domain = domain
        source = Source(lane: lane, isDirect: domain != nil)
        idleSince = now
    }
}

extension LaneConnection {
    /// Whether another transaction may travel behind the present one's dot.
    var mayPipeline: Bool { next == nil && capabilities.pipelining && used < messageLimit }

    /// What this upstream lacks for this message to these recipients, as the reply that the sender would get; nil: nothing.
    func lack(for message: borrowing Message, to recipients: [UInt32], mayDowngrade: Bool) -> Reply? {
        if !capabilities.smtputf8, message.needsSMTPUTF8(for: recipients),
            !mayDowngrade || !message.hasASCIIEnvelope(for: recipients)
        {
            return Reply(550, 5, 6, 7, "The next server does not support internationalized mail (SMTPUTF8)")
        }
        // A bounce is never lost for it (RFC 8689 §5).
        if message.options.tls == .required, message.reversePath != nil {
            if !capabilities.requireTLS {
                return Reply(550, 5, 7, 30, "REQUIRETLS support required, and the next server does not offer it")
            }
            if !isVerified {
                return Reply(550, 5, 7, 10, "Encryption needed, and the next server's certificate is not verified")
            }
        }
        // Only of a connection that can't change content on its way, as those of `Relay` can.
        if message.isEightBit, !capabilities.eightBitMIME {
            return Reply(550, 5, 6, 3, "The next server does not support 8-bit mail (8BITMIME)")
        }
        if let sizeLimit, message.contentCount > sizeLimit {
            return Reply(552, 5, 3, 4, "The message is larger than the next server accepts (\(sizeLimit) bytes)")
        }
        return nil
    }
}

extension Message {
    /// Whether upstreams that could not carry this job may do so once it is converted to ASCII.
    func gainsByDowngrade(_ job: Job) -> Bool {
        job.lacking != 0 && needsSMTPUTF8(for: job.recipients) && hasASCIIEnvelope(for: job.recipients)
    }

    /// Domains have an ASCII form, but local parts do not.
    fileprivate func hasASCIIEnvelope(for chosen: [UInt32]) -> Bool {
        reversePath?.withASCIIDomain.isInternationalized != true
            && !chosen.contains { recipients[Int($0)].address.withASCIIDomain.isInternationalized }
    }

    /// For its header, its sender, or one of these recipients. Journals of older versions say of all that a client sent with
    /// SMTPUTF8 that its header needs it, which can't be of content in ASCII.
    fileprivate func needsSMTPUTF8(for chosen: [UInt32]) -> Bool {
        (isInternationalized && isEightBit) || reversePath?.isInternationalized == true
            || chosen.contains { recipients[Int($0)].address.isInternationalized }
    }
}
