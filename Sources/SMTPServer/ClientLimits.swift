internal import EventLoop
internal import Node
internal import Primitives
internal import SMTP

/// Whoever is at the other end of a connection, as far as it matters before the first word.
struct ClientIdentity {
    enum Standing {
        /// A balancer that speaks for itself: it looks whether the node answers.
        case balancer
        /// It may name the client for whom it speaks, by XCLIENT, and has not yet.
        case proxy
        /// One of `relayFrom`.
        case trusted
        case untrusted
    }

    /// The peer, or whom a balancer named.
    let address: SocketAddress
    let standing: Standing
    /// For the books; nil for those who are not counted.
    let client: ClientBook.Client?

    init(_ address: SocketAddress, _ standing: Standing) {
        self.address = address
        self.standing = standing
        client =
            switch standing {
            case .balancer, .proxy: nil
            case .trusted, .untrusted: address.address.map { .address($0.network) }
            }
    }
}

extension IPAddress {
    /// Who is counted as one client: an IPv4 address, or a /64 (RFC 6177 §2: nobody gets less).
    package var network: String {
        guard case .v6(let high, _, _) = self else { return description }
        return "\(IPAddress.v6(high: high, low: 0, scope: 0))/64"
    }
}

/// Limits of each client, held over the whole cluster by `ClientBook`. Legitimate application servers stand in `relayFrom`:
/// they are spared all but what the configuration names, and room is kept for them whatever others do.
extension SMTPServer {
    /// Of `maximumConnections`, what untrusted clients may take.
    private var untrustedPlaces: Int { maximumConnections - maximumConnections / 10 }

    var isCrowded: Bool { connectionCount > untrustedPlaces * 4 / 5 }

    private func connectionLimit(of identity: ClientIdentity) -> Int {
        let standard = identity.standing == .trusted ? max(1, maximumConnections / 2) : 200
        return settings.maximumConnectionsPerAddress ?? standard
    }

    /// Nil: it is let in and counted, until `leave`.
    func connectionLimitReply(for identity: ClientIdentity) -> Reply? {
        connectionLimitReply(for: identity, besides: connectionCount)
    }

    private func connectionLimitReply(for identity: ClientIdentity, besides connectionCount: Int) -> Reply? {
        if isDraining { return .shuttingDown }
        let places = identity.standing == .untrusted ? untrustedPlaces : maximumConnections
        if connectionCount >= places { return Reply(421, 4, 3, 2, "Too many connections, try again later") }
        guard let client = identity.client else { return nil }
        let now = Clock.wall()
        let address = identity.address.host
        if identity.standing == .untrusted {
            if let rate = settings.perAddress.errorRate,
                node.withClients({ $0.used(.errors, of: client, per: rate.period, at: now) }) >= rate.count
            {
                return Reply(421, 4, 7, 0, "Too many errors from \(address) (limit \(rate)), try again later")
            }
            let limits = settings.perAddress.connectionRate.map { [$0] } ?? []
            if let rate = node.withClients({ $0.reserve(.connections, of: client, within: limits, at: now) }) {
                return Reply(421, 4, 7, 0, "Too many new connections from \(address) (limit \(rate)), try again later")
            }
        }
        let limit = connectionLimit(of: identity)
        guard node.withClients({ $0.open(by: client, limit: limit) }) else {
            return Reply(421, 4, 7, 0, "Too many connections from \(address) (limit \(limit)), close some or wait")
        }
        return nil
    }

    func leave(_ identity: ClientIdentity) {
        if let client = identity.client { node.withClients { $0.close(by: client) } }
    }

    /// A proxy says whose session it is: that client is let in like any other, or hears why not.
    func exchange(_ identity: inout ClientIdentity, for address: SocketAddress, isAuthenticated: Bool) -> Reply? {
        leave(identity)
        let named = ClientIdentity(address, isAuthenticated || mayRelay(address.address) ? .trusted : .untrusted)
        let refusal = self.connectionLimitReply(for: named, besides: connectionCount - 1)
        // One that was not let in is not counted.
        identity = refusal == nil ? named : ClientIdentity(address, .proxy)
        return refusal
    }

    func noteError(of identity: ClientIdentity) {
        guard identity.standing == .untrusted, let client = identity.client, let rate = settings.perAddress.errorRate
        else {
            return
        }
        node.withClients { $0.add(.errors, of: client, within: [rate], at: Clock.wall()) }
    }

    /// At MAIL: why this sender's message is not taken now, or not at all.
    func messageLimitReply(from sender: Address?, by identity: ClientIdentity) -> Reply? {
        if let sender, let refusal = pipeline.senderDomainReply(for: sender) { return refusal }
        return rateLimitReply(of: .messages, by: identity)
    }

    /// At RCPT.
    func recipientLimitReply(for identity: ClientIdentity) -> Reply? { rateLimitReply(of: .recipients, by: identity) }

    private func rateLimitReply(of measure: ClientBook.Measure, by identity: ClientIdentity) -> Reply? {
        guard !settings.perAddress.rates.isEmpty, let client = identity.client else { return nil }
        let counted: Rate.Counted = measure == .messages ? .messages : .recipients
        let limits = settings.perAddress.rates.filter { $0.counted == counted }
        guard
            let rate = node.withClients({ $0.reserve(measure, of: client, within: limits, at: Clock.wall()) }
            )
        else {
            return nil
        }
        return Reply(451, 4, 7, 0, "Too many \(measure) from \(identity.address.host) (limit \(rate)), try again later")
    }
}
