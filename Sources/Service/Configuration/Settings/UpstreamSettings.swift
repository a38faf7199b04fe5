import DNS
import EventLoop
import Primitives
import Routing

extension Setting {
    static let upstreams = Setting(
        "upstreams", \.upstreams, "Next hops. Baton distributes mail among them by weight and fails over between them.",
        example: .active(upstreamsExample), scope: .sharedInChecksum("upstreams"),
        read: { $0.readUpstreams($1.section, $1.directory) }
    ).required(#"upstreams: [{ name: "own", address: ["10.0.1.5:25"] }]"#).checksummed { $0.upstreamsChecksumInput }
        .alsoReportingChanges(\.bounceMailboxes)
        .withCheck {
            $0.capMessageSizeToUpstreams($1)
        }

    static let routes = Setting(
        "routes", \.routes,
        """
        Each try uses the first matching route. Without routes, any upstream may carry any mail. Conditions: \
        recipientDomain, senderDomain, sender ("<>": null sender), client (the original address), header \
        (patterns with * and ?), size ({ over: "5MiB" }, { upTo: … }), priority (low, normal, high, by \
        X-Priority, Priority or Importance).
        """, example: .active(routesExample), scope: .sharedInChecksum("routes"), read: { $0.readRoutes($1.section) }
    ).withCheck { $0.warnOfUndeclaredGateways($1) }

    static let routing = Setting(
        section: "routing", "How an upstream's reputation at each mailbox provider, and its price, affect its weight.",
        scope: .sharedInChecksum("routing"),
        members: [
            Setting(
                "halfLife", \.routing.halfLife, .duration(from: .minutes(1), to: .days(7)),
                "the age at which a result has half its effect on [reputation](delivery.md#reputation-and-blocks)"),
            Setting(
                "exponent", \.routing.exponent, .number(0...10),
                "an upstream's weight is multiplied by its reputation to this power; 0 ignores reputation"),
            Setting(
                "exploration", \.routing.exploration, .number(0...0.2),
                "the part of the mail that is routed by configured weight alone, to detect a recovery"),
            Setting(
                "costPreference", \.routing.costPreference, .number(0...10),
                "with 1, half the price gives twice the weight; 0 ignores prices"),
            Setting(
                "targetDelay", \.routing.targetDelay, .duration(from: .seconds(5), to: .hours(1)),
                """
                mail that would take longer leaves a [slow upstream](failover.md#slow-upstreams). After twice this \
                time it is [overdue](health.md)
                """),
        ])

    static let dns = Setting(
        section: "dns",
        "Name servers for MX lookups. Baton validates DNSSEC itself, with the root keys from dns-root-data.",
        example: .commented(),
        members: [
            Setting(
                "servers", \.dns.settings.servers, values: "up to 8 addresses, with a port if not 53",
                "the name servers to query", default: "those of `/etc/resolv.conf`",
                example: .active(#"["127.0.0.1"]"#), scope: .local, read: { $0.readNameServers($1.section) }
            ).reported(as: "dns"),
            Setting(
                "trustAnchorFile", \.dns.settings.trustAnchorFile, values: "file, `off`",
                """
                DNSSEC trust anchors. If you set a file, responses that fail validation are rejected; `off` disables \
                DNSSEC and DANE
                """, default: "`\(DNSSettings.rootAnchorFile)`", example: .active("\"\(DNSSettings.rootAnchorFile)\""),
                read: { $0.readTrustAnchor($1.section, $1.directory) }
            ).alsoReportingChanges(\.dns.isValidationDemanded).checksummed { $0.dnssecChecksumInput },
        ]
    ).withCheck { $0.useDefaultTrustAnchor($1) }

    private static let upstreamsExample =
        """
        [
          {
            name: "main",
            address: ["smtp.example.com:587"],              // multiple addresses are tried in order
            tls: "verify",                    // off, opportunistic (default), required, verify (checks the certificate)
            // implicitTls: true,             // TLS from the first byte; the default for port 465
            // serverName: "smtp.example.com",  // name expected in its certificate (default: the address's host)
            // caFile: "ca.pem",              // replaces the system's CA certificates; tls then defaults to "verify"
            // publicKeyPins: ["5f…"],        // allowed SHA-256 hashes of its public key; for "required" and "verify"
            // certificateFile: "a.pem", privateKeyFile: "a.key",     // client certificate, if it requests one
            // user: "relay", passwordFile: "main.password",        // or tokenFile: an OAuth 2 token (XOAUTH2); read at each login
            // authenticationWithoutTls: true,   // allows sending the password without TLS; listeners have this key too
            // helo: "relay.example.net",     // default: smtp.hostname
            // sourceAddresses: ["10.0.1.9"], // local addresses to connect from
            weight: 70,                       // 0: used only when no other upstream is usable
            // authoritative: true,           // for a filter: its 5xx is final, and mail does not bypass it when slow
            maximumConnections: 20,           // for the whole cluster, like every limit here
            maximumMessagesPerConnection: 100,
            idleTimeout: "5s",
            pipelining: true,
            chunking: false,                  // true: BDAT instead of DATA if offered, so content cannot end a message early
            maximumRecipients: 50,            // in one transaction
            maximumMessageSize: "40MiB",
            nullSender: true,                 // false: bounces use bounces.from instead of <> in MAIL FROM
            // singleSignature: true,         // it gets only one DKIM signature; the default for Amazon SES
            // defaultHeaders: { "X-PM-KeepID": "true" },   // added to messages without that field
            timeouts: { connect: "10s", greeting: "60s", command: "5m", data: "3m", finalDot: "10m" },
            rate: ["50/s", "10000/h", "100000/d"],          // recipients; "50 messages/s" counts messages
                                              // "/d" is a UTC day; "/24h" is any 24 hours
            // account: "acme",               // upstreams with the same account share their limits
            perProvider: { google: { rate: "20/s", maximumConnections: 5 } },  // "*": each provider not listed
            // Raises the daily limit of a new sending address gradually. `since` defaults to the day a node first loads this.
            // warmup: { from: "200/d", to: "100000/d", over: "30d", since: "2026-12-01" },
            quotaReserve: 0.1,                // share of each daily limit that low-priority mail leaves unused
            price: "0.10/1000",               // by recipients; use the same currency for all upstreams
            budget: { day: 50, month: 1000 }, // the upstream gets no more mail once this is spent
            // Webhook for delivery events after its 250, posted to feedback.listen at /feedback/main. Types:
            // "ses" (topic: an SNS topic's ARN), "sendgrid" (publicKeyFile),
            // "mailgun", "postmark", "resend", "plain" (secretFile).
            // feedback: { type: "ses", topic: "arn:aws:sns:eu-west-1:123456789012:ses-events" },
            // Bounces return to this address, with a signed {id}. Baton then notifies the original sender.
            // envelopeSender: "b+{id}@b.example.net",
            // Reads its bounces from the sending mailbox, over IMAP. Types: "google", "microsoft365", "other".
            // bounceMailbox: { type: "google" },
            // spf: ["include:spf.example.com"],             // SPF mechanisms that it needs, for baton domain check
          },
          { name: "own", address: ["10.0.1.5:25"], weight: 30, authoritative: true },
          // Direct delivery to each recipient domain's MX hosts, with DANE and MTA-STS unless tls is "off".
          { name: "direct", type: "mx", weight: 0, maximumConnections: 200,
            // maximumConnectionsPerDomain: 10, // for each MX site; overrides the providers' defaults
            // blocklists: ["zen.spamhaus.org"], // checked for the source addresses
          },
        ]
        """

    private static let routesExample =
        """
        [
          { recipientDomain: ["gmail.com", "*.gmail.com"], upstreams: ["main"], fallback: ["own"] },
          // { client: ["10.0.3.0/24"], header: { "X-Campaign": "news*" }, upstreams: ["main"], retry: ["1h"], lifetime: "1d" },
          // { priority: "high", upstreams: ["main"], fallback: [["own"], ["last"]] },    // tiers, tried in order
          // { sender: ["news@example.com"], assignPriority: "low", upstreams: ["main"] },  // other mail goes first
          { upstreams: ["main", "own"] },
        ]
        """
}
