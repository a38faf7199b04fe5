package import DNS
package import EventLoop
package import HTTP
package import MailHistory
package import Node
internal import Platform
package import Primitives
package import Routing
package import SMTP

/// One node's configuration file, read and checked: what `baton serve` runs by.
///
/// `Configuration.load` makes it. Every limit is the cluster's. What has no default here is required in the file.
package struct Configuration: Hashable, Sendable {
    package struct Node: Hashable, Sendable {
        package var name = ""
        /// An absolute path, or one relative to the working directory of the process.
        package var dataDirectory = "/var/lib/baton"
        package var zone: String?
        /// Below so much free disk no mail is taken; nil leaves the node's own default.
        package var minimumFree: ByteCount?
        /// From where the world sees its connections come, if not from its own addresses.
        package var publicAddresses: [String] = []
        /// The size of the pool that serves SMTP connections' TLS and large transfers.
        package var ioThreads = min(processorCount, 16)
    }

    /// Without `listen` this node is a cluster of one.
    package struct Cluster: Hashable, Sendable {
        package var name = "baton"
        /// Where peers connect to; a numeric address.
        package var listen: HostPort?
        /// What peers are told: `listen` unless the file says otherwise. Set whenever `listen` is.
        package var advertise: HostPort?
        /// Seeds, this node usually among them; numeric addresses.
        package var peers: [HostPort] = []
        /// `readSecrets` reads them.
        package var secretFiles: [String] = []
        /// Copies of each message.
        package var replicas = 1
        package var lease = Duration.seconds(2)
        /// Whether a proved process death ends its leases at once.
        package var fastFailover = true
        /// A node that is silent for longer is replaced among a journal's replicas, if another can take its place.
        package var healAfter = Duration.minutes(15)
        /// Bytes a second that each node copies for that.
        package var healRate = ByteCount.mebibytes(50)
    }

    /// The SMTP server in front.
    package struct SMTP: Hashable, Sendable {
        package var hostname = ""
        /// Where mail for `postmaster` without a domain goes.
        package var postmaster = ""
        package var listeners: [Listener] = []
        /// Shown to clients that ask for no name, or for one that no other certificate has.
        package var certificateFile: String?
        package var privateKeyFile: String?
        package var otherCertificates: [CertificateFiles] = []
        /// `load` reads it into `users`.
        package var usersFile: String?
        /// By name.
        package var users: [String: User] = [:]
        /// Who may relay without a login.
        package var relayFrom: [AddressRange] = []
        package var relayFromCertificates = CertificateList()
        package var maximumMessageSize = ByteCount.mebibytes(50)
        package var maximumRecipients = 1000
        package var maximumConnections = 10_000
        /// In the whole cluster. Nil: 200, and for clients of `relayFrom` half of `maximumConnections`.
        package var maximumConnectionsPerAddress: Int?
        package var perAddress = PerAddress()
        /// Domains of senders that are taken; empty for all.
        package var senderDomains: [Glob] = []
        package var earlyTalkers = EarlyTalkers.refuse
        /// The longest delay of a reply to a client outside `relayFrom` that makes one error after another.
        package var tarpit = Duration.seconds(10)
        /// Nil for both: only clients that may not relay are limited.
        package var maximumMessagesPerSession: Int?
        package var maximumSessionAge: Duration?
        package var foreignFrom = ForeignFrom.accept
        /// How long clients may have mail kept before it goes; nil: not at all.
        package var maximumHold: Duration? = .days(30)
        /// Add `From`, `Date` and `Message-ID` if they are missing.
        package var addMissingHeaders = true
        /// `Bcc` stays in the header, for all to see.
        package var keepBcc = false
        /// Completes addresses without one; empty: they are refused.
        package var domain = ""
        /// The field by whose value a client names its message: sent again within 15 minutes it is the same. Empty for none.
        package var idempotencyHeader = "Idempotency-Key"

        /// The default first.
        package var allCertificates: [CertificateFiles] {
            guard let certificateFile, let privateKeyFile else { return otherCertificates }
            return [CertificateFiles(certificate: certificateFile, key: privateKeyFile)] + otherCertificates
        }
    }

    /// What one client's address may do, in the whole cluster; of IPv6 each /64.
    package struct PerAddress: Hashable, Sendable {
        /// Recipients and messages. Holds for everybody.
        package var rates: [Rate] = []
        /// New connections, and errors after which no more are taken: of clients outside `relayFrom`. Nil for no limit.
        package var connectionRate = Rate(text: "300/m")
        package var errorRate = Rate(text: "60/m")
    }

    /// What becomes of mail from a client that does not wait for our replies where it must.
    package enum EarlyTalkers: String, Hashable, Sendable, CaseIterable { case refuse, allow }

    /// What happens to an SMTP user's mail whose From is not one of the user's `senders`.
    package enum ForeignFrom: String, Hashable, Sendable, CaseIterable { case accept, reject }

    package struct Listener: Hashable, Sendable {
        /// Whether clients log in: `optional` for those who are not in `relayFrom`, `required` for all.
        package enum Authentication: String, Hashable, Sendable, CaseIterable { case off, optional, required }
        package enum TLSMode: String, Hashable, Sendable, CaseIterable { case off, optional, required, implicit }
        /// Whether clients are asked for a certificate: with `required` an authority of `clientCAFile` must vouch for it.
        package enum ClientCertificate: String, Hashable, Sendable, CaseIterable { case off, optional, required }

        package var address: HostPort
        package var tls = TLSMode.off
        var minimumTLSVersion = TLSServerProfile.Version.tls12
        package var clientCertificate = ClientCertificate.off
        package var clientCAFile: String?
        /// Applies to trusted clients.
        package var malformed = ContentCollector.Malformed.repair
        package var authentication = Authentication.off
        /// Passwords may then travel in the clear.
        package var authenticationWithoutTLS = false
        /// The balancers: a connection from one of them begins with a PROXY header, and no other may.
        package var proxyProtocol: [AddressRange] = []
        /// The proxies that may name the client for whom they speak, by XCLIENT.
        package var xclient: [AddressRange] = []
    }

    package struct Delivery: Hashable, Sendable {
        package var retry: [Duration] = [
            .minutes(1), .minutes(5), .minutes(15), .minutes(30), .hours(1), .hours(2), .hours(4),
        ]
        package var lifetime = Duration.days(3)
        package var nullSenderLifetime = Duration.days(1)
        /// Nil: no warnings.
        package var delayWarning: Duration?
        package var uncertain = NodeConfiguration.Uncertain.resend
        package var bounces = NodeConfiguration.Bounces()
        package var softBounce = false
        /// The user's own rules for replies; `load` reads them into `replyRules`.
        package var replyRulesFile: String?
        package var replyRules: NodeConfiguration.ReplyRules?
        /// How long a node that drains or stops waits for what is under way.
        package var drainTimeout = Duration.seconds(25)
    }

    package typealias Suppressions = NodeConfiguration.Suppressions

    /// For upstreams of type `mx`, and for looks at sender domains.
    package struct DNS: Hashable, Sendable {
        package var settings = DNSSettings()
        /// The file names the trust anchors: answers that can't be proved then count as forged. Else DNSSEC is used where the name
        /// servers pass its signatures on.
        package var isValidationDemanded = false
    }

    package struct Admin: Hashable, Sendable {
        /// Beside the Unix socket, which is always there.
        package var listen: HostPort?
        package var tokenFile: String?
        package var users: [User] = []
        package var certificateFile: String?
        package var privateKeyFile: String?

        package struct User: Hashable, Sendable {
            package var name: String
            package var role: Role
            package var tokenFile: String
        }
    }

    /// Where applications send by HTTP.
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
        /// How links start, without a final slash. Nil if tracking is off.
        package var url: String?
        package var certificateFile: String?
        package var privateKeyFile: String?
        /// The keys and users whose mail is tracked unless a message says otherwise; `*` stands for all.
        package var opens: Set<String> = []
        package var clicks: Set<String> = []
        /// The keys and users whose links no longer redirect.
        package var revoked: Set<String> = []
        package var storeAddresses = false

        package init() {}

        package func defaults(for user: String) -> (opens: Bool, clicks: Bool) {
            (opens.contains(user) || opens.contains("*"), clicks.contains(user) || clicks.contains("*"))
        }
    }

    package struct Health: Hashable, Sendable {
        package var listen: HostPort?
    }

    package struct Log: Hashable, Sendable {
        package enum Level: String, Hashable, Sendable, CaseIterable { case debug, info, warning, error }

        package var level = Level.info
        package var format = LogText.Format.text
    }

    package var node = Node()
    package var cluster = Cluster()
    package var smtp = SMTP()
    package var dkim: [DKIM] = []
    /// The keys of `dkim`; `load` reads them.
    package var domainKeys = DomainKeys()
    package var upstreams: [Upstream] = []
    package var routes: [Route] = []
    package var routing = RoutingSettings()
    package var delivery = Delivery()
    package var dns = DNS()
    package var feedback = Feedback()
    package var suppressions = Suppressions()
    package var history = MailHistory.Limits()
    package var admin = Admin()
    package var health = Health()
    package var api = API()
    package var events = Events()
    package var tracking = Tracking()
    package var rewrites: [Rewrite] = []
    package var recipients = RecipientPolicy()
    package var log = Log()

    /// Where the admin API listens without a token, inside the data directory.
    package var adminSocketPath: String { node.dataDirectory + "/admin.sock" }

    /// What the node is told of it. The replica's disk id stands in the data directory; the seed is chance.
    ///
    /// - Parameter incarnation: Of this process; a reload, which changes none, needs not tell it.
    package func nodeConfiguration(replica: ReplicaID, incarnation: UInt64 = 1, seed: UInt64) -> NodeConfiguration {
        var result = NodeConfiguration(
            cluster: cluster.name, replica: replica, hostname: smtp.hostname, upstreams: upstreams, routes: routes,
            seed: seed)
        result.incarnation = incarnation
        result.replicas = cluster.replicas
        result.listedNodes = cluster.nodeCount
        result.lease = cluster.lease
        result.isFastFailover = cluster.fastFailover
        result.healAfter = cluster.healAfter
        result.healRate = cluster.healRate
        result.zone = node.zone ?? ""
        result.retry = delivery.retry
        result.lifetime = delivery.lifetime
        result.nullSenderLifetime = delivery.nullSenderLifetime
        result.delayWarning = delivery.delayWarning
        result.uncertain = delivery.uncertain
        result.bounces = delivery.bounces
        result.softBounce = delivery.softBounce
        result.replyRules = delivery.replyRules
        result.routing = routing
        result.suppressions = suppressions
        result.recipients = recipients
        result.domainKeys = domainKeys
        if let minimumFree = node.minimumFree {
            result.minimumFree = minimumFree
            // A figure of the user's own is meant as it stands, also on a small disk.
            result.minimumFreeShare = 0
        }
        return result
    }
}
