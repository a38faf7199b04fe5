extension Configuration {
    /// What `baton config example` prints: every key of this version with its default or an example, and what it is for.
    package static let example = """
        // Baton configuration, in JSON5 (comments and trailing commas are allowed).
        // Durations look like "2s" or "1h30m", sizes like "50MiB". Paths are relative to this file.
        // Check it with: baton config check FILE
        {
          node: {
            name: "a",                          // short and permanent; appears in logs and in the data directory
            dataDirectory: "/var/lib/baton",    // the queue; must survive a reboot
            // zone: "eu-1a",                   // failure domain; shown to peers and in baton status
            // minimumFree: "2GiB",             // no mail is accepted with less free space (default: 10 % of the disk)
            // publicAddresses: ["198.51.100.7"],  // public source addresses behind NAT, for baton domain check
            // ioThreads: 4,                    // for TLS and large messages (default: one per core, at most 16)
          },

          cluster: {
            name: "mail",                       // a data directory can be used by only one cluster

            // Nodes share one queue and take over a failed node's mail automatically. The settings below belong together.
            // Without `listen`, this node runs standalone and keeps the only copy of its mail.
            // listen: "10.0.0.1:7400",         // for the other nodes; never behind a load balancer or NAT
            // advertise: "10.0.0.1:7400",      // address they connect to (default: `listen`); required with 0.0.0.0
            // peers: ["10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"],   // all nodes, including this one; names work too
            // secretFiles: ["cluster.secret"], // uses the first, accepts any; create one: head -c 32 /dev/urandom | base64
            // replicas: 3,                     // copies of each message (default: 3, or the number of nodes if fewer)
            // lease: "2s",                     // another node takes over after a node is unreachable for this long
            // fastFailover: true,              // false: wait for the lease even when a process is known to be dead
            // healAfter: "15m",                // a spare node replaces a node that is unreachable for this long
          },

          smtp: {
            hostname: "relay.example.net",      // used in the greeting, in EHLO and in Received headers
            postmaster: "ops@example.net",      // gets mail for "postmaster" without a domain
            listeners: [
              { address: "0.0.0.0:2525", tls: "off" },        // off, optional (STARTTLS offered), required, or
              // { address: "0.0.0.0:2465", tls: "implicit" },  // TLS from the first byte (port 465)
              // SMTP AUTH over TLS. "optional": clients in relayFrom need not log in; "required": all clients must.
              // { address: "0.0.0.0:2587", tls: "required", authentication: "required" },
              // Allows TLS versions below 1.2.
              // { address: "0.0.0.0:2529", tls: "optional", minimumTlsVersion: "1.0" },  // for old printers
              // Requests a client certificate issued by these CAs; "optional" also accepts clients without one.
              // { address: "0.0.0.0:2588", tls: "required", clientCaFile: "clients.pem", clientCertificate: "required" },
              // These load balancers must start each connection with a PROXY header; other clients may not send one.
              // { address: "0.0.0.0:2526", proxyProtocol: ["192.168.0.9/32"] },
              // These proxies may identify the client with XCLIENT. That client's permissions apply; LOGIN counts as a login.
              // { address: "0.0.0.0:2527", xclient: ["192.168.0.10/32"] },
              // Rejects malformed mail from trusted clients too, instead of repairing it.
              // { address: "0.0.0.0:2528", malformed: "reject" },
            ],
            // certificateFile: "relay.pem",    // with its chain; required for TLS. Reloaded when it changes
            // privateKeyFile: "relay.key",     // readable by this user only
            // Further certificates, selected by the requested server name (SNI). The one above is the default.
            // certificates: [{ certificateFile: "mx.pem", privateKeyFile: "mx.key" }],
            // Client certificates that may relay: a name in a certificate verified by a clientCaFile ("*": any verified one), or
            // a SHA-256 fingerprint (openssl x509 -noout -fingerprint -sha256 -in FILE).
            // relayFromCertificates: ["app.example.net"],
            // SMTP AUTH accounts, one entry per user (baton user hash NAME). Use the same file on every node.
            // "ann": { password: "SCRAM-SHA-256$…", senders: ["ann@example.com", "example.org"],   // or ["*"]
            //          messagesPerHour: 100, recipientsPerHour: 1000, maximumMessageSize: "10MiB" },
            // usersFile: "users.json5",        // readable by this user only; SIGHUP reloads it
            // Never include a load balancer or NAT gateway that hides client addresses: that makes an open relay.
            relayFrom: ["127.0.0.0/8", "::1"],  // clients that may relay without a login; all others get 550 5.7.1
            maximumMessageSize: "50MiB",
            maximumRecipients: 1000,            // per message
            maximumConnections: 10000,
            maximumConnectionsPerAddress: 200,  // default: 200, or half of maximumConnections for relayFrom
            // maximumMessagesPerSession: 1000, // by default, these two limit only untrusted clients
            // maximumSessionAge: "10m",
            foreignFrom: "accept",              // relay a user's mail unsigned if From is another domain; or "reject"
            maximumHold: "30d",                 // how far ahead clients may schedule mail (FUTURERELEASE); or "off"
            addMissingHeaders: true,            // From, Date and Message-ID
            keepBcc: false,                     // false: the Bcc header is removed
            hideClient: false,                  // true: Received omits the client's name and address
            // domain: "example.com",           // appended to addresses without a domain
            idempotencyHeader: "Idempotency-Key",   // messages with the same key are duplicates; "" disables this

            // Limits per client address (per /64 for IPv6) on new connections, and on errors before it must wait; "off" for no
            // limit. Only `rate` applies to clients in relayFrom: "50/s" recipients, "50 messages/s", or a list of both.
            perAddress: { connectionRate: "300/m", errorRate: "60/m", /* rate: "100000/h" */ },
            tarpit: "10s",                      // longest reply delay after repeated errors; relayFrom is exempt
            earlyTalkers: "refuse",             // or "allow": clients that do not wait for the reply to EHLO
            // senderDomains: ["example.com", "*.example.com"],   // rejects other senders, so forged ones get no bounces
            // rejectSenders: ["!ops@old.example", "old.example"],    // the first match decides; ! is an exception
          },

          // DKIM keys, selected by the From domain. Mail is signed once, on acceptance, with all of the domain's keys (RSA and
          // Ed25519, or an old and a new one). Generate keys and their DNS records with: baton dkim keygen
          // dkim: [
          //   { domain: "example.net", selector: "baton1", keyFile: "baton1.example.net.key" },    // readable by this user only
          //   { domain: "example.org", selector: "baton1", keyFile: "baton1.example.org.key",
          //     subdomains: true,                // also signs From: …@news.example.org
          //     unsignedFields: ["Date", "Message-ID"] },      // for upstreams that replace them, such as Amazon SES
          // ],

          // Next hops. Baton distributes mail among them by weight and fails over between them.
          upstreams: [
            {
              name: "main",
              address: ["smtp.example.com:587"],              // multiple addresses are tried in order
              tls: "verify",                    // off, opportunistic (default), required, verify (checks the certificate)
              // implicitTls: true,             // TLS from the first byte; the default for port 465
              // serverName: "smtp.example.com",  // name expected in its certificate (default: the address's host)
              // caFile: "ca.pem",              // replaces the system's CA certificates
              // publicKeyPins: ["5f…"],        // allowed SHA-256 hashes of its public key; for "required" and "verify"
              // certificateFile: "a.pem", privateKeyFile: "a.key",     // client certificate, if it requests one
              // user: "relay", passwordFile: "main.password",        // or tokenFile: an OAuth 2 token (XOAUTH2); read at each login
              // authenticationWithoutTls: true,   // allows sending the password without TLS; listeners have this key too
              // helo: "relay.example.net",     // default: smtp.hostname
              // sourceAddresses: ["10.0.1.9"], // local addresses to connect from
              weight: 70,                       // 0: used only when no other upstream is usable
              authoritative: false,             // true for a filter: its 5xx is final, and mail does not bypass it when slow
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
              // spf: ["include:spf.example.com"],             // SPF mechanisms that it needs, for baton domain check
            },
            { name: "own", address: ["10.0.1.5:25"], weight: 30, authoritative: false },
            // Direct delivery to each recipient domain's MX hosts, with DANE and MTA-STS unless tls is "off".
            { name: "direct", type: "mx", weight: 0, maximumConnections: 200,
              // maximumConnectionsPerDomain: 10, // for each MX site; overrides the providers' defaults
              // blocklists: ["zen.spamhaus.org"], // checked for the source addresses
            },
          ],

          // Each try uses the first matching route. Without routes, any upstream may carry any mail. Conditions: recipientDomain,
          // senderDomain, sender ("<>": null sender), client (the original address), header (patterns with * and ?), size
          // ({ over: "5MiB" }, { upTo: … }), priority (low, normal, high, by X-Priority, Priority or Importance).
          routes: [
            { recipientDomain: ["gmail.com", "*.gmail.com"], upstreams: ["main"], fallback: ["own"] },
            // { client: ["10.0.3.0/24"], header: { "X-Campaign": "news*" }, upstreams: ["main"], retry: ["1h"], lifetime: "1d" },
            // { priority: "high", upstreams: ["main"], fallback: [["own"], ["last"]] },    // tiers, tried in order
            // { sender: ["news@example.com"], assignPriority: "low", upstreams: ["main"] },  // other mail goes first
            { upstreams: ["main", "own"] },
          ],

          // How an upstream's reputation (trust) at each mailbox provider, and its price, affect its weight.
          routing: {
            halfLife: "1h",                     // age at which a delivery result has half its effect
            exponent: 2,                        // the weight is multiplied by trust raised to this power; 0 ignores trust
            exploration: 0.01,                  // fraction of mail routed by weight alone, to detect recovery
            costPreference: 1,                  // 1: half the price gives twice the weight; 0 ignores prices
            targetDelay: "15s",                 // mail that would take longer leaves a slow upstream
          },

          delivery: {
            retry: ["1m", "5m", "15m", "30m", "1h", "2h", "4h"],      // the last one repeats
            lifetime: "3d",                     // a message bounces after this long in the queue
            nullSenderLifetime: "1d",
            delayWarning: "off",                // or a delay after which the sender gets a single warning
            uncertain: "resend",                // or "hold": mail that may have been delivered waits for an operator
            // `rate` limits bounces per address, which protects victims of forged senders.
            bounces: { send: true, from: "postmaster@relay.example.net", upstreams: ["own"], rate: "10000/h" },
            drainTimeout: "25s",                // how long a stopping node waits for clients and deliveries
            checkInterval: "5m",                // how often idle upstreams are tested without mail, or "off"
            // replyRules: "replies.tsv",       // reply rules that precede the built-in ones: baton classify --help
            softBounce: false,                  // true: retry permanent failures (useful during a migration)
          },

          // Name servers for MX lookups. Baton validates DNSSEC itself, with the root keys from dns-root-data.
          // dns: {
          //   servers: ["127.0.0.1"],          // instead of those in /etc/resolv.conf
          //   trustAnchorFile: "/usr/share/dns/root.key",    // if set, responses that fail validation are rejected; or "off"
          // },

          // The list of addresses that receive no mail; see baton suppressions.
          suppressions: {
            check: "auto",                      // reject your entries, bounce automatic ones; "rcpt", "routing", "off"
            hardBounces: true,                  // suppresses an address that bounces as a bad recipient
            expiry: "90d",
            outageDeferral: "12h",              // how long a provider that rejects known addresses is not believed
          },

          // Watches each sender for loops, hard bounces, complaints and unusual volume; see baton reputation.
          senderReputation: {
            policy: "warn",                     // "hold" also stops the mail until you release it; "off"
            exemptUsers: [],                    // names of API keys and users
            exemptClients: [],                  // networks of clients that do not log in
            exemptRecipients: [],               // may get any number of copies, such as "pager@example.com"
          },

          // Receives bounces, complaints and delivery events for mail that an upstream has accepted.
          // feedback: {
          //   listen: "0.0.0.0:7443",          // serves only POST /feedback/UPSTREAM
          //   certificateFile: "b.pem", privateKeyFile: "b.key",       // plain HTTP if omitted
          //   domain: "b.example.net",         // bounce domain, with these nodes as MX; accepts only reports to signed senders
          //   secretFile: "feedback.secret",   // signs those senders (default: the cluster secret); same on every node
          //   keepFor: "4h",                   // keeps unconfirmed mail for a resend; or "off". Default: as the provider retries
          //   keepSize: "1GiB", keepRecipients: 100000,                // limits of the kept mail on each node
          // },

          // Message history for baton find and baton report. Totals are kept for 13 months.
          history: {
            retention: "30d",                   // "off" disables the history
            maximumSize: "20GiB",               // per node; less if the disk fills up
            subjects: false,                    // true: records subjects, for baton find --subject
          },

          // The admin API over TCP, in addition to the Unix socket DATADIRECTORY/admin.sock, which needs no token.
          // admin: {
          //   listen: "127.0.0.1:7480", tokenFile: "admin.token",     // a token with full access
          //   // Roles: "read"; "operate": also the queue, rules, upstreams, drains; "administer": everything.
          //   users: [{ name: "ann", role: "operate", tokenFile: "ann.token" }],
          //   certificateFile: "admin.pem", privateKeyFile: "admin.key",       // plain HTTP if omitted
          // },

          // Sending over HTTP, with Baton's own API or those of SendGrid, Amazon SES, Mailgun, Postmark and Resend. Create keys with
          // baton key add NAME. Without a certificate it serves plain HTTP, for a load balancer that terminates TLS.
          // api: { listen: "0.0.0.0:8025", certificateFile: "api.pem", privateKeyFile: "api.key" },

          // The load balancers whose X-Forwarded-For header names the client, on every HTTP listener.
          // http: { trustedProxies: ["10.0.0.9"] },

          // Open and click tracking, and unsubscribe links. url must lead to listen on any node.
          // tracking: { listen: "0.0.0.0:8026", url: "https://t.example.com", opens: ["shop"], clicks: ["shop"] },

          // Modifies mail on acceptance, before it is signed. Baton applies the first rule whose user (a login or API key),
          // sender, client and recipientDomain match; with continue, later rules apply too.
          // rewrite: [
          //   { sender: "*.internal", envelopeSender: "@example.com", fromAddress: "@example.com", continue: true },
          //   { user: "shop", envelopeSender: "bounces@example.com", from: "Shop <shop@example.com>", replyTo: "help@example.com",
          //     add: { "X-Campaign": "spring" }, replace: { "Organization": "Example" }, remove: ["X-Mailer"] },
          // ],

          // Changes who receives mail, on acceptance. Use the same values on every node.
          // recipients: {
          //   aliases: { "ops@example.com": ["ann@example.com", "bob@example.com"], "@old.example": "@example.com" },
          //   delimiter: "+",                  // the alias ops@ also applies to ops+disk@
          //   archive: "archive@example.com",  // gets a blind copy of every message
          //   allow: ["example.com"],          // for staging systems: other recipients are rejected,
          //   redirect: "qa@example.com",      // or their mail goes here instead
          // },

          // Serves only /healthz, /readyz and /metrics, without a token, for load balancers and Prometheus.
          health: { listen: "127.0.0.1:7481" },

          log: { level: "info", format: "text" },             // debug, info, warning, error; text or json
        }

        """
}
