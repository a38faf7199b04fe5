internal import Cluster
package import DNS
package import EventLoop
package import HTTP
package import MailHistory
internal import Platform
package import Primitives
package import Routing
package import SMTP

/// The parsed and validated configuration file of one node, which `baton serve` runs with.
///
/// `Configuration.load` creates it. Limits apply to the whole cluster. A setting without a default here is required in
/// the file. The folder `Settings` declares the key of each property.
package struct Configuration: Hashable, Sendable {
    package struct Node: Hashable, Sendable {
        package var name = ""
        /// An absolute path, or one relative to the working directory of the process.
        package var dataDirectory = "/var/lib/baton"
        package var zone: String?
        /// The node accepts no mail while less disk space than this is free. Nil uses the node's default.
        package var minimumFree: ByteCount?
        /// The source addresses that remote hosts see, if they differ from the machine's own (NAT).
        package var publicAddresses: [String] = []
        /// The size of the pool that serves SMTP connections' TLS and large transfers.
        package var ioThreads = min(processorCount, 16)
    }

    /// Without `listen` this node is a cluster of one.
    package struct Cluster: Hashable, Sendable {
        package var name = "baton"
        /// The numeric address on which this node accepts connections from peers.
        package var listen: HostPort?
        /// The address that is announced to peers; `listen` by default. It is set whenever `listen` is.
        package var advertise: HostPort?
        /// The seed nodes, which usually include this node.
        package var peers: [HostPort] = []
        /// The files with the cluster's shared secrets, which `readSecrets` reads.
        package var secretFiles: [String] = []
        /// The number of copies of each message.
        package var replicas = 1
        package var lease = ClusterDefaults.lease
        /// Whether a node's leases end at once when its process is proved dead.
        package var fastFailover = true
        /// A node that is unreachable for longer is replaced among a journal's replicas, if a spare node exists.
        package var healAfter = ClusterDefaults.healAfter
        /// The bytes per second that each node may copy to replace such replicas.
        package var healRate = ClusterDefaults.healRate
    }

    /// The settings of the SMTP server that accepts mail from clients.
    package struct SMTP: Hashable, Sendable {
        package var hostname = ""
        /// Where mail for `postmaster` without a domain goes.
        package var postmaster = ""
        package var listeners: [Listener] = []
        /// The default certificate, for clients that send no server name (SNI) or one that no other certificate has.
        package var certificateFile: String?
        package var privateKeyFile: String?
        package var otherCertificates: [CertificateFiles] = []
        /// The file that `load` reads into `users`.
        package var usersFile: String?
        /// The SMTP AUTH accounts by name.
        package var users: [String: User] = [:]
        /// The networks whose clients may relay without a login.
        package var relayFrom: [AddressRange] = []
        package var relayFromCertificates = CertificateAllowlist()
        package var maximumMessageSize = ByteCount.mebibytes(50)
        package var maximumRecipients = 1000
        package var maximumConnections = 10_000
        /// The cluster-wide limit per client address. Nil means 200, or half of `maximumConnections` for clients in `relayFrom`.
        package var maximumConnectionsPerAddress: Int?
        package var perAddress = PerAddressLimits()
        /// The sender domains that are accepted; empty accepts all.
        package var senderDomains: [Glob] = []
        package var rejectedSenders: AddressPatterns?
        package var earlyTalkers = EarlyTalkerPolicy.refuse
        /// The longest delay of a reply to a client outside `relayFrom` that keeps causing errors.
        package var tarpit = Duration.seconds(10)
        /// Limits for one session. A nil limit means the default, which applies only to clients that may not relay.
        package var maximumMessagesPerSession: Int?
        package var maximumSessionAge: Duration?
        package var foreignFrom = ForeignFromPolicy.accept
        /// How far into the future a client may schedule delivery. Nil disables scheduling.
        package var maximumHold: Duration? = .days(30)
        /// Whether Baton adds missing `From`, `Date` and `Message-ID` fields.
        package var addMissingHeaders = true
        /// Whether the `Bcc` field stays in the header, where all recipients can see it.
        package var keepBcc = false
        /// Whether Baton's `Received` field omits the client's name and address.
        package var hideClient = false
        /// The domain that is appended to addresses without one. If it is empty, such addresses are rejected.
        package var domain = ""
        /// The header field that holds a client's idempotency key. A message that repeats a key within 15 minutes is a
        /// duplicate. Empty disables the field.
        package var idempotencyHeader = "Idempotency-Key"

        var defaultPostmaster: String { "postmaster@\(hostname)" }

        /// All server certificates, starting with the default one.
        package var allCertificates: [CertificateFiles] {
            guard let certificateFile, let privateKeyFile else { return otherCertificates }
            return [CertificateFiles(certificate: certificateFile, key: privateKeyFile)] + otherCertificates
        }
    }

    /// Rate limits for each client address, counted across the cluster. For IPv6, each /64 counts as one address.
    package struct PerAddressLimits: Hashable, Sendable {
        /// The rates of recipients and messages, which apply to all clients.
        package var rates: [Rate] = []
        /// For clients outside `relayFrom`: the rate of new connections, and the rate of errors above which connections
        /// are refused. Nil means no limit.
        package var connectionRate = Rate(text: "300/m")
        package var errorRate = Rate(text: "60/m")
    }

    /// How to treat a client that sends commands before a reply that it must wait for.
    package enum EarlyTalkerPolicy: String, Hashable, Sendable, CaseIterable { case refuse, allow }

    /// What happens to an SMTP user's mail whose From is not one of the user's `senders`.
    package enum ForeignFromPolicy: String, Hashable, Sendable, CaseIterable { case accept, reject }

    package struct Listener: Hashable, Sendable {
        /// Whether clients must log in: with `optional` only those outside `relayFrom`, with `required` all.
        package enum Authentication: String, Hashable, Sendable, CaseIterable { case off, optional, required }
        package enum TLSMode: String, Hashable, Sendable, CaseIterable { case off, optional, required, implicit }
        /// Whether clients are asked for a certificate. With `required`, a CA in `clientCAFile` must have signed it.
        package enum ClientCertificate: String, Hashable, Sendable, CaseIterable { case off, optional, required }

        package var address: HostPort
        package var tls = TLSMode.off
        var minimumTLSVersion = TLSServerProfile.Version.tls12
        package var clientCertificate = ClientCertificate.off
        package var clientCAFile: String?
        /// How to treat malformed content from trusted clients.
        package var malformed = ContentCollector.MalformedMailPolicy.repair
        package var authentication = Authentication.off
        /// Whether AUTH is allowed without TLS, which sends passwords unencrypted.
        package var authenticationWithoutTLS = false
        /// Whether SCRAM-SHA-256-PLUS is offered. Off by default, because mutt selects it without supporting it, and then fails.
        package var channelBinding = false
        /// The load balancers. Their connections must start with a PROXY header, and no other connection may.
        package var proxyProtocol: [AddressRange] = []
        /// The proxies that may name the original client with XCLIENT.
        package var xclient: [AddressRange] = []
    }

    package struct Delivery: Hashable, Sendable {
        package var retry = DeliveryDefaults.retry
        package var lifetime = DeliveryDefaults.lifetime
        package var nullSenderLifetime = DeliveryDefaults.nullSenderLifetime
        /// The delay after which a sender is warned that mail is still queued. Nil disables the warnings.
        package var delayWarning: Duration?
        package var uncertain = UncertainPolicy.resend
        package var bounces = BounceSettings()
        package var softBounce = false
        /// The file with the operator's rules for classifying replies, which `load` reads into `replyRules`.
        package var replyRulesFile: String?
        package var replyRules: ReplyRulesFile?
        /// How long a node that drains or stops waits for work in flight.
        package var drainTimeout = Duration.seconds(25)
        /// How often a node checks idle upstreams, feedback, sender domains and the sendmail spool; nil for never.
        package var checkInterval: Duration? = .minutes(5)
    }

    package typealias Suppressions = SuppressionSettings

    /// The resolver settings, for upstreams of type `mx` and for checks of sender domains.
    package struct DNS: Hashable, Sendable {
        package var settings = DNSSettings()
        /// True if the configuration names a trust anchor file; answers that fail DNSSEC validation then count as
        /// forged. Otherwise DNSSEC is used only if the name servers pass signatures on.
        package var isValidationDemanded = false
    }

    package struct Admin: Hashable, Sendable {
        /// A TCP address for the admin API, in addition to the Unix socket, which always exists.
        package var listen: HostPort?
        package var tokenFile: String?
        package var users: [User] = []
        package var certificateFile: String?
        package var privateKeyFile: String?

        package struct User: Hashable, Sendable {
            package var name: String
            package var role: AdminRole
            package var tokenFile: String
        }
    }

    package struct API: Hashable, Sendable {
        package var listen: HostPort?
        package var certificateFile: String?
        package var privateKeyFile: String?
    }

    /// How long events are kept for webhooks, feeds and reports.
    package struct Events: Hashable, Sendable {
        package var retention = Duration.days(30)
        package var maximumSize = ByteCount.gibibytes(10)

        package init() {}
    }

    package struct Tracking: Hashable, Sendable {
        package var listen: HostPort?
        /// The base URL of tracking links, without a final slash. Nil if tracking is off.
        package var url: String?
        package var certificateFile: String?
        package var privateKeyFile: String?
        /// The keys and users whose mail is tracked unless a message says otherwise; `*` stands for all.
        package var opens: Set<String> = []
        package var clicks: Set<String> = []
        /// The keys and users whose links no longer redirect.
        package var revoked: Set<String> = []
        package var storeAddresses = false
        /// Per-key and per-user tracking settings, by name. They override `opens` and `clicks`.
        package var opensOf: [String: Bool] = [:]
        package var clicksOf: [String: Bool] = [:]

        package init() {}

        package func defaults(for user: String) -> (opens: Bool, clicks: Bool) {
            (
                opensOf[user] ?? (opens.contains(user) || opens.contains("*")),
                clicksOf[user] ?? (clicks.contains(user) || clicks.contains("*"))
            )
        }
    }

    package struct Health: Hashable, Sendable {
        package var listen: HostPort?
    }

    package struct Log: Hashable, Sendable {
        package enum Level: String, Hashable, Sendable, CaseIterable { case debug, info, warning, error }

        package var level = Level.info
        package var format = LogLineBuffer.Format.text
    }

    package var node = Node()
    package var cluster = Cluster()
    package var smtp = SMTP()
    package var dkim: [DKIM] = []
    /// The signing keys that `dkim` names, which `load` reads.
    package var domainKeys = DomainKeys()
    package var upstreams: [Upstream] = []
    package var bounceMailboxes: [BounceMailbox] = []
    package var canary = Canary()
    package var routes: [Route] = []
    package var routing = RoutingSettings()
    package var delivery = Delivery()
    package var dns = DNS()
    package var feedback = Feedback()
    package var suppressions = Suppressions()
    package var senderReputation = SenderReputationSettings(.warn)
    package var history = MailHistory.Limits()
    package var admin = Admin()
    package var health = Health()
    package var api = API()
    /// `http.trustedProxies`
    package var trustedProxies: [AddressRange] = []
    package var events = Events()
    package var tracking = Tracking()
    package var rewrites: [Rewrite] = []
    package var recipients = RecipientPolicy()
    /// The file that `load` reads into `recipients.aliases`.
    var aliasesFile: String?
    package var log = Log()

    /// The Unix socket of the admin API, which needs no token.
    package var adminSocketPath: String { node.dataDirectory + "/admin.sock" }
}
