extension Configuration {
    /// What `baton config example` prints: every key of this version with its default or an example, and what it is for.
    package static let example = """
        // Baton's configuration: JSON5 (comments and trailing commas are welcome).
        // Durations "2s", "1h30m", sizes "50MiB". Relative paths are relative to this file.
        // Check it with: baton config check FILE
        {
          node: {
            name: "a",                          // short and lasting: it stands in logs and in the data directory
            dataDirectory: "/var/lib/baton",    // the queue; must survive a reboot
            // zone: "eu-1a",                   // where this node stands; peers and status tell it
            // minimumFree: "2GiB",             // below so much free disk no mail is taken (default: 2GiB or 10 %)
            // publicAddresses: ["198.51.100.7"],  // behind NAT: what the world sees it send from, for baton domain check
          },

          cluster: {
            name: "mail",                       // a data directory belongs to one cluster and refuses others

            // Several nodes share one queue, and a dead one's mail moves by itself. All that follows goes together; without
            // `listen` this node is alone and keeps the only copy.
            // listen: "10.0.0.1:7400",         // where the other nodes connect to: never through a balancer or NAT
            // advertise: "10.0.0.1:7400",      // what they are told, if not `listen`; needed when that is 0.0.0.0
            // peers: ["10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"],   // every node, this one too; names do too
            // secretFiles: ["cluster.secret"], // the first is offered, all are taken: head -c 32 /dev/urandom | base64
            // replicas: 3,                     // copies of each message (default: 3, or as many as there are nodes)
            // lease: "2s",                     // a node that is silent for so long loses its queue to another
            // fastFailover: true,              // false: wait for the lease even when a process is known to be dead
            // healAfter: "15m",                // a node that is silent for so long is replaced by a spare one
          },

          smtp: {
            hostname: "relay.example.net",      // greets clients and upstreams, and stands in Received
            postmaster: "ops@example.net",      // gets mail for "postmaster" without a domain
            listeners: [
              { address: "0.0.0.0:2525", tls: "off" },        // off, optional (STARTTLS offered), required, or
              // { address: "0.0.0.0:2465", tls: "implicit" },  // from the first byte (port 465)
              // Clients log in under TLS: "optional" for those who are not in relayFrom, "required" for all.
              // { address: "0.0.0.0:2587", tls: "required", authentication: "required" },
              // Asks clients for a certificate of these authorities; optional: also takes clients without one.
              // { address: "0.0.0.0:2529", tls: "optional", minimumTlsVersion: "1.0" },  // for old printers
              // { address: "0.0.0.0:2588", tls: "required", clientCaFile: "clients.pem", clientCertificate: "required" },
              // Behind a balancer: each connection from it begins with a PROXY header that names the client, no other may.
              // { address: "0.0.0.0:2526", proxyProtocol: ["192.168.0.9/32"] },
              // A mail proxy or filter in front names each client by XCLIENT, whose rights then count (and LOGIN as a login).
              // { address: "0.0.0.0:2527", xclient: ["192.168.0.10/32"] },
              // Rejects malformed mail from trusted clients too, instead of repairing it.
              // { address: "0.0.0.0:2528", malformed: "reject" },
            ],
            // certificateFile: "relay.pem",    // with its chain; needed for TLS. SIGHUP reads certificates again
            // privateKeyFile: "relay.key",     // readable by this user only
            // Others, for clients that ask for one of the names in them (SNI); the one above is for all the rest.
            // certificates: [{ certificateFile: "mx.pem", privateKeyFile: "mx.key" }],
            // Clients that may send by their certificate: a name in it if a clientCaFile vouches for it ("*": each of those), or
            // its SHA-256 fingerprint (openssl x509 -noout -fingerprint -sha256 -in FILE).
            // relayFromCertificates: ["app.example.net"],
            // Who may log in: a line for each user, made by baton user hash NAME; the same file on every node.
            // "ann": { password: "SCRAM-SHA-256$…", senders: ["ann@example.com", "example.org"],   // or ["*"]
            //          messagesPerHour: 100, recipientsPerHour: 1000, maximumMessageSize: "10MiB" },
            // usersFile: "users.json5",        // readable by this user only; SIGHUP reads it again
            // Never include a balancer or NAT gateway that hides client addresses: that makes an open relay.
            relayFrom: ["127.0.0.0/8", "::1"],  // who may send without a login; all others get 550 5.7.1
            maximumMessageSize: "50MiB",
            maximumRecipients: 1000,            // of one message
            maximumConnections: 10000,
            maximumConnectionsPerAddress: 200,  // if left out: 200, and for relayFrom half of maximumConnections
            // maximumMessagesPerSession: 1000, // if left out, these two limit only clients that may not relay
            // maximumSessionAge: "10m",
            foreignFrom: "accept",              // a user's mail from another domain is relayed unsigned; or "reject"
            maximumHold: "30d",                 // how far ahead clients may send (FUTURERELEASE); or "off"
            addMissingHeaders: true,            // From, Date and Message-ID
            keepBcc: false,                     // Bcc is taken out of the header
            // domain: "example.com",           // completes addresses without one
            idempotencyHeader: "Idempotency-Key",   // sent again with the same key it is the same message; "": none

            // What one address may do (of IPv6 each /64): new connections, and errors after which it has to wait; "off" for no
            // limit. Those of relayFrom are spared, but for `rate`: "50/s" recipients, "50 messages/s", or a list of both.
            perAddress: { connectionRate: "300/m", errorRate: "60/m", /* rate: "100000/h" */ },
            tarpit: "10s",                      // replies to error after error wait up to so long; not for relayFrom
            earlyTalkers: "refuse",             // or "allow": mail of programs that do not wait for the reply to EHLO
            // senderDomains: ["example.com", "*.example.com"],   // others may not send: no bounce goes to a forged sender
          },

          // Signs mail with DKIM by the domain of its From, once, when it is taken. All keys of a domain sign: one RSA, one Ed25519,
          // or an old and a new one. Make them, and the records to publish, with: baton dkim keygen
          // dkim: [
          //   { domain: "example.net", selector: "baton1", keyFile: "baton1.example.net.key" },    // readable by this user only
          //   { domain: "example.org", selector: "baton1", keyFile: "baton1.example.org.key",
          //     subdomains: true,                // also From: …@news.example.org
          //     unsignedFields: ["Date", "Message-ID"] },      // an upstream replaces them: Amazon SES does
          // ],

          // Where mail goes. Several share the mail by weight, and stand in for each other.
          upstreams: [
            {
              name: "main",
              address: ["smtp.example.com:587"],              // several: tried in order
              tls: "verify",                    // off, opportunistic (default), required, verify (checks the certificate)
              // implicitTls: true,             // TLS from the first byte; the default for port 465
              // serverName: "smtp.example.com",  // the name in its certificate, if not the address's
              // caFile: "ca.pem",              // instead of the system's authorities
              // publicKeyPins: ["5f…"],        // SHA-256 of its public key, one of several; for "required" and "verify"
              // certificateFile: "a.pem", privateKeyFile: "a.key",     // what it is shown if it asks who we are
              // user: "relay", passwordFile: "main.password",        // or tokenFile: an OAuth 2 access token (XOAUTH2); read at
              // each login. authenticationWithoutTls: true           // the password may travel in the clear; so for listeners
              // helo: "relay.example.net",     // if not smtp.hostname
              // sourceAddresses: ["10.0.1.9"], // local addresses to connect from
              weight: 70,                       // 0: only when no other is usable
              maximumConnections: 20,           // of the whole cluster, as every limit here
              maximumMessagesPerConnection: 100,
              idleTimeout: "5s",
              pipelining: true,
              chunking: false,                  // BDAT instead of DATA where it is offered: no byte can then end a message
              maximumRecipients: 50,            // in one transaction
              maximumMessageSize: "40MiB",
              nullSender: true,                 // false: MAIL names bounces.from in the place of <>
              timeouts: { connect: "10s", greeting: "60s", command: "5m", data: "3m", finalDot: "10m" },
              rate: ["50/s", "10000/h", "100000/d"],          // recipients; "50 messages/s" counts messages
              // account: "acme",               // upstreams of one account share their limits
              perProvider: { google: { rate: "20/s", maximumConnections: 5 } },  // "*": at each that is not named
              // A new sending address starts small; without `since` on the day that a node first reads this.
              // warmup: { from: "200/d", to: "100000/d", over: "30d", since: "2026-12-01" },
              price: "0.10/1000",               // for each recipient, in any currency, the same everywhere
              budget: { day: 50, month: 1000 }, // nothing goes this way beyond it
              // What it says of mail after its 250, posted to feedback.listen at /feedback/main; of type
              // "ses" (topic: an SNS topic's ARN), "sendgrid" (publicKeyFile), "mailgun", "postmark", "plain" (secretFile).
              // feedback: { type: "ses", topic: "arn:aws:sns:eu-west-1:123456789012:ses-events" },
              // Bounces come back to this sender, signed in {id}, instead of the message's own, who is told by Baton.
              // envelopeSender: "b+{id}@b.example.net",
              // spf: ["include:spf.example.com"],             // what it wants in your SPF record, for baton domain check
            },
            { name: "own", address: ["10.0.1.5:25"], weight: 30 },
            // Straight to each recipient domain's own hosts, by MX; with DANE and MTA-STS unless tls is "off".
            { name: "direct", type: "mx", weight: 0, maximumConnections: 200, maximumConnectionsPerDomain: 5 },
          ],

          // The first match counts, anew at every try. Without routes every upstream takes all mail. Keys: recipientDomain,
          // senderDomain, sender ("<>": null sender), client (behind the balancer), header (patterns with * and ?), size
          // ({ over: "5MiB" }, { upTo: … }), priority (low, normal, high, by X-Priority, Priority or Importance).
          routes: [
            { recipientDomain: ["gmail.com", "*.gmail.com"], upstreams: ["main"], fallback: ["own"] },
            // { client: ["10.0.3.0/24"], header: { "X-Campaign": "news*" }, upstreams: ["main"], retry: ["1h"], lifetime: "1d" },
            // { priority: "high", upstreams: ["main"], fallback: [["own"], ["last"]] },    // tiers, tried in order
            { upstreams: ["main", "own"] },
          ],

          // How boldly mail follows what is learnt of each upstream at each mailbox provider.
          routing: {
            halfLife: "1h",                     // after it a result counts half
            exponent: 2,                        // the weight is multiplied with trust to this power; 0 ignores it
            exploration: 0.01,                  // the part that goes by weight alone, so that recovery is noticed
            costPreference: 1,                  // 1: half the price, twice the weight; 0 ignores prices
          },

          delivery: {
            retry: ["1m", "5m", "15m", "30m", "1h", "2h", "4h"],      // the last one repeats
            lifetime: "3d",                     // after it a message bounces
            nullSenderLifetime: "1d",
            delayWarning: "off",                // or a duration: the sender is told once that mail is late
            uncertain: "resend",                // or "hold": what may have been delivered waits for a person
            // To one address go at most so many an hour, whoever pretends to be it.
            bounces: { send: true, from: "postmaster@relay.example.net", upstreams: ["own"], rate: "10000/h" },
            drainTimeout: "25s",                // a stopping node waits so long for what is under way
            // replyRules: "replies.tsv",       // what replies mean, before Baton's own rules: baton classify --help
            softBounce: false,                  // true: what is refused for good is tried again (for a migration)
          },

          // Who is asked for MX hosts; DNSSEC is checked here, from the root's keys in dns-root-data.
          // dns: {
          //   servers: ["127.0.0.1"],          // instead of those in /etc/resolv.conf
          //   trustAnchorFile: "/usr/share/dns/root.key",    // named, what it can't prove is refused; "off" for no DNSSEC
          // },

          // Addresses that get no mail: baton suppressions.
          suppressions: {
            check: "auto",                      // reject your entries, bounce automatic ones; "rcpt", "routing", "off"
            hardBounces: true,                  // a bad recipient's bounce puts it on the list
            expiry: "90d",
          },

          // Where upstreams and mailbox providers tell what became of mail after its 250.
          // feedback: {
          //   listen: "0.0.0.0:7443",          // only POST /feedback/UPSTREAM
          //   certificateFile: "b.pem", privateKeyFile: "b.key",       // without them it speaks plain HTTP
          //   domain: "b.example.net",         // its MX are these nodes; takes only reports, at senders that Baton made
          //   secretFile: "feedback.secret",   // signs those senders, if not the cluster's secret; the same on every node
          // },

          // What became of mail: baton find, baton report. Sums are kept for 13 months.
          history: {
            retention: "30d",                   // "off": nothing is kept
            maximumSize: "20GiB",               // on each node; less when its disk fills up
            subjects: false,                    // true: baton find --subject
          },

          // Beside the Unix socket DATADIRECTORY/admin.sock, which needs no token.
          // admin: {
          //   listen: "127.0.0.1:7480", tokenFile: "admin.token",     // this token may do everything
          //   // Roles: "read"; "operate": also the queue, rules, upstreams, drains; "administer": everything.
          //   users: [{ name: "ann", role: "operate", tokenFile: "ann.token" }],
          //   certificateFile: "admin.pem", privateKeyFile: "admin.key",       // without them it speaks plain HTTP
          // },

          // Applications send by HTTP: Baton's own API and those of SendGrid, Amazon SES, Mailgun, Postmark and Resend. Keys:
          // baton key add NAME. Without a certificate it speaks plain HTTP, for a balancer that ends TLS.
          // api: { listen: "0.0.0.0:8025", certificateFile: "api.pem", privateKeyFile: "api.key" },

          // What is changed in mail when it is taken, before it is signed. The first entry counts whose user (a login or key),
          // sender, client and recipientDomain match.
          // rewrite: [
          //   { user: "shop", envelopeSender: "bounces@example.com", from: "Shop <shop@example.com>", replyTo: "help@example.com",
          //     add: { "X-Campaign": "spring" }, replace: { "Organization": "Example" }, remove: ["X-Mailer"] },
          // ],

          // Only /healthz, /readyz and /metrics, without a token: for balancers and Prometheus.
          health: { listen: "127.0.0.1:7481" },

          log: { level: "info", format: "text" },             // debug, info, warning, error; text or json
        }

        """
}
