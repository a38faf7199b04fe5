internal import EventLoop
internal import Node
internal import Primitives
internal import SMTP

/// A client's address and trust level, as known before its first command.
struct ClientIdentity {
    enum Trust {
        /// A load balancer's own connection, such as a health check.
        case balancer
        /// A proxy that may name its client with XCLIENT, and has not done so yet.
        case proxy
        /// A client in `relayFrom`.
        case trusted
        case untrusted
    }

    /// The connection's peer or, behind a load balancer, the client address from the PROXY header.
    let address: SocketAddress
    let trust: Trust
    /// The key for per-client limits; nil for balancers and proxies, which are not counted.
    let limitKey: ClientUsage.Client?

    init(_ address: SocketAddress, _ trust: Trust) {
        self.address = address
        self.trust = trust
        limitKey =
            switch trust {
            case .balancer, .proxy: nil
            case .trusted, .untrusted: address.address.map { .address($0.rateLimitKey) }
            }
    }
}

extension IPAddress {
    /// The key under which per-client limits count this address: IPv4 as is, IPv6 by /64, the smallest assignment (RFC 6177 §2).
    package var rateLimitKey: String {
        guard case .v6(let high, _, _) = self else { return description }
        return "\(IPAddress.v6(high: high, low: 0, scope: 0))/64"
    }
}

/// Per-client limits, which `ClientUsage` enforces across the cluster. Clients in `relayFrom` are exempt from the limits
/// on errors and new connections, and have reserved connection slots that untrusted clients cannot use.
///
/// The limits on connections are meant for strangers. A connection therefore uses up `connectionRate` only if it ends
/// without a login, and an address from which a client has logged in may open as many at once as one in `relayFrom`.
extension SMTPServer {
    /// The share of `maximumConnections` that untrusted clients may use.
    private var maximumUntrustedConnections: Int { maximumConnections - maximumConnections / 10 }

    var isNearConnectionLimit: Bool { connectionCount > maximumUntrustedConnections * 4 / 5 }

    /// The rejection, or nil if the connection is admitted. An admitted connection counts against the limits until
    /// `releaseConnectionSlot`.
    func connectionLimitReply(for identity: ClientIdentity) -> Reply? {
        connectionLimitReply(for: identity, besides: connectionCount)
    }

    private func connectionLimitReply(for identity: ClientIdentity, besides connectionCount: Int) -> Reply? {
        if drainStage == .closed { return .shuttingDown }
        let places = identity.trust == .untrusted ? maximumUntrustedConnections : maximumConnections
        if connectionCount >= places { return Reply(421, 4, 3, 2, "Too many connections, try again later") }
        guard let client = identity.limitKey else { return nil }
        let now = Clock.wall()
        let address = identity.address.host
        let isStranger = identity.trust == .untrusted && !pipeline.senderActivity.knowsAddress(address)
        if identity.trust == .untrusted {
            if let rate = settings.perAddress.errorRate,
                node.withClientUsage({ $0.used(.errors, of: client, per: rate.period, at: now) }) >= rate.count
            {
                return Reply(421, 4, 7, 0, "Too many errors from \(address) (limit \(rate)), try again later")
            }
            if let rate = settings.perAddress.connectionRate {
                let ended = node.withClientUsage { $0.used(.connections, of: client, per: rate.period, at: now) }
                let open = isStranger ? node.withClientUsage { $0.connectionCount(by: client) } : 0
                if ended + Double(open + 1) > rate.count {
                    return Reply(
                        421, 4, 7, 0, "Too many new connections from \(address) (limit \(rate)), try again later")
                }
            }
        }
        let limit = settings.maximumConnectionsPerAddress ?? (isStranger ? 200 : max(1, maximumConnections / 2))
        guard node.withClientUsage({ $0.admitConnection(by: client, limit: limit) }) else {
            return Reply(421, 4, 7, 0, "Too many connections from \(address) (limit \(limit)), close some or wait")
        }
        return nil
    }

    /// - Parameter isUntrusted: Whether the session ends without a login or another right to relay.
    func releaseConnectionSlot(_ identity: ClientIdentity, isUntrusted: Bool) {
        guard let client = identity.limitKey else { return }
        node.withClientUsage { $0.releaseConnection(by: client) }
        if isUntrusted, let rate = settings.perAddress.connectionRate {
            node.withClientUsage { $0.add(.connections, of: client, within: [rate], at: Clock.wall()) }
        }
    }

    /// Replaces a session's identity with the client that a proxy named. Returns the rejection if that client is over a limit.
    func replaceIdentity(_ identity: inout ClientIdentity, for address: SocketAddress, isAuthenticated: Bool) -> Reply?
    {
        releaseConnectionSlot(identity, isUntrusted: identity.trust == .untrusted)
        let named = ClientIdentity(address, isAuthenticated || mayRelay(address.address) ? .trusted : .untrusted)
        let refusal = self.connectionLimitReply(for: named, besides: connectionCount - 1)
        // A rejected client was not counted, so it gets an identity that `releaseConnectionSlot` ignores.
        identity = refusal == nil ? named : ClientIdentity(address, .proxy)
        return refusal
    }

    func countError(of identity: ClientIdentity) {
        guard identity.trust == .untrusted, let client = identity.limitKey, let rate = settings.perAddress.errorRate
        else {
            return
        }
        node.withClientUsage { $0.add(.errors, of: client, within: [rate], at: Clock.wall()) }
    }

    /// At MAIL: the rejection if the sender's domain is not allowed or the client exceeds its message rate.
    func messageLimitReply(from sender: Address?, by identity: ClientIdentity) -> Reply? {
        if let sender, let refusal = pipeline.senderDomainRefusal(for: sender) { return refusal }
        return rateLimitReply(of: .messages, by: identity)
    }

    /// At RCPT: the rejection if the client exceeds its recipient rate.
    func recipientLimitReply(for identity: ClientIdentity) -> Reply? { rateLimitReply(of: .recipients, by: identity) }

    private func rateLimitReply(of measure: ClientUsage.Measure, by identity: ClientIdentity) -> Reply? {
        guard !settings.perAddress.rates.isEmpty, let client = identity.limitKey else { return nil }
        let counted: Rate.CountedUnit = measure == .messages ? .messages : .recipients
        let limits = settings.perAddress.rates.filter { $0.countedUnit == counted }
        guard
            let rate = node.withClientUsage({ $0.reserve(measure, of: client, within: limits, at: Clock.wall()) }
            )
        else {
            return nil
        }
        return Reply(451, 4, 7, 0, "Too many \(measure) from \(identity.address.host) (limit \(rate)), try again later")
    }
}
