package import Primitives
package import SMTP

/// The configuration of an upstream: an SMTP server, several servers that are tried in order, or direct MX delivery.
package struct Upstream: Hashable, Sendable {
    package enum TLSMode: String, Hashable, Sendable, CaseIterable {
        case off, opportunistic, required, verify
    }

    /// How the upstream's servers are found.
    package enum Kind: String, Hashable, Sendable, CaseIterable {
        /// Relay hosts at `addresses`, which accept mail for every domain.
        case smtp
        /// Direct delivery to the MX hosts of each recipient domain.
        case mx
    }

    package var name: String
    package var kind = Kind.smtp
    /// `host:port` entries, tried in order. Empty for `mx`.
    package var addresses: [String]
    /// For `mx` only: the port of the MX hosts.
    package var port: UInt16 = 25
    /// For `mx` only: the limit on simultaneous connections to one MX site. Nil leaves it to `SiteLimits`.
    package var maximumConnectionsPerDomain: Int?
    /// For `mx` only: the DNS zones of the blocklists in which to look for the source addresses.
    package var blocklists: [String] = []
    package var tls: TLSMode = .opportunistic
    package var implicitTLS = false
    /// The name to verify the server's certificate against. Nil uses the host of the address.
    package var serverName: String?
    package var caFile: String?
    /// The client certificate, presented if the server requests one.
    package var certificateFile: String?
    package var privateKeyFile: String?
    /// SHA-256 digests of public keys, one of which the server's certificate must have. Empty allows any key.
    package var publicKeyPins: Set<[UInt8]> = []
    /// Nil sends mail without authentication.
    package var login: UpstreamLogin?
    /// The name given with EHLO; the relay's hostname when nil.
    package var helo: String?
    package var sourceAddresses: [String] = []
    /// The EHLO names of the source addresses that have their own.
    package var sourceNames: [String: String] = [:]
    /// The relative share of the mail, 0 or more. With 0, the upstream gets mail only when no other is usable.
    package var weight = 1.0
    /// The operator's declaration that the upstream's verdicts are final, and that no mail may bypass it while it works. Nil, for
    /// no declaration, acts as false, except that the upstream `mayBeFilter`.
    package var isAuthoritative: Bool?
    package var maximumConnections = 20
    package static let connectionRange = 1...10_000
    package var maximumMessagesPerConnection = 100
    /// For `mx` only: whether `maximumMessagesPerConnection` was set, and so overrides the providers' defaults.
    package var hasOwnMessageLimit = false
    package var idleTimeout = Duration.seconds(5)
    package var pipelining = true
    /// Whether to send content with BDAT if the server offers CHUNKING.
    package var chunking = false
    package var maximumRecipients = 50
    package var maximumMessageSize: ByteCount?
    /// Whether the upstream accepts the null reverse-path. If not, bounces use `bounces.from` in MAIL.
    package var nullSender = true
    /// Whether the upstream rejects mail with several DKIM signatures. If nil, only Amazon SES is assumed to do so.
    package var singleSignature: Bool?
    /// Header fields, as values by name, that are added to each message that lacks them.
    package var defaultHeaders: [String: String] = [:]
    package var timeouts = ClientTimeouts()
    /// Cluster-wide rate limits, possibly for several different periods.
    package var rates: [Rate] = []
    /// Upstreams with the same account share their limits; the lowest for each period applies. Nil shares nothing.
    package var account: String?
    package var price: Price?
    /// Spending limits per UTC day and month, in the price's currency. Once one is reached, the upstream gets no more
    /// mail.
    package var budgetPerDay: Double?
    package var budgetPerMonth: Double?
    package var warmup: WarmUp?
    /// The share of each daily quota that low-priority mail leaves unused.
    package var quotaReserve = 0.1
    /// Limits on this upstream's mail to each mailbox provider, by provider name. `*` applies to each provider not
    /// listed.
    package var perProvider: [String: ProviderLimits] = [:]
    /// How the upstream reports delivery events; nil if it does not.
    package var feedback: UpstreamFeedback?
    /// A template for the MAIL FROM address, with `{id}` in its local part. Nil keeps the message's own sender.
    package var envelopeSender: String?
    /// Whether Baton reads the upstream's bounces from its sending mailbox.
    package var hasBounceMailbox = false
    /// The SPF terms that authorize this upstream, for when `baton domain check` cannot infer them.
    package var spf: [String] = []

    package init(name: String, addresses: [String]) {
        self.name = name
        self.addresses = addresses
    }
}

extension Upstream {
    /// The EHLO name for connections from this entry of `sourceAddresses`; nil for the relay's hostname.
    package func helo(from source: String?) -> String? { source.flatMap { sourceNames[$0] } ?? helo }

    package var heloNames: [String] { [helo].compactMap(\.self) + sourceNames.values.sorted() }

    /// Amazon SES replaces these fields in every message, after Baton has signed it.
    package static let fieldsReplacedBySES = ["date", "message-id"]

    /// Whether the configuration shows that this is Amazon SES.
    package var isAmazonSES: Bool {
        feedback?.form == .ses
            || addresses.contains { $0.contains(bytes: "email-smtp") && $0.contains(bytes: ".amazonaws.com") }
    }
}
