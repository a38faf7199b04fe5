import EventLoop
import Primitives
import Routing
import SMTP

extension Setting {
    static let smtp = Setting(
        section: "smtp",
        members: [
            Setting(
                "hostname", \.smtp.hostname,
                .text("host name", expecting: #"a full host name such as "relay.example.net""#, where: isDomainName),
                "used in the greeting, EHLO and `Received`", example: .active(#""relay.example.net""#), scope: .local
            ).required(#"the host name for the SMTP greeting, such as "relay.example.net""#),
            Setting(
                "postmaster", \.smtp.postmaster,
                .text("address", expecting: #"a mail address such as "ops@example.net""#, where: isFullAddress),
                "receives mail for `postmaster` without a domain", default: "`postmaster@HOSTNAME`",
                example: .active(#""ops@example.net""#)
            ).checksummed { $0.smtp.postmaster == $0.smtp.defaultPostmaster ? "" : $0.smtp.postmaster },
            listeners,
            Setting(
                "usersFile", \.smtp.usersFile, .file("[file](#users)"),
                """
                accounts for SMTP AUTH from `baton user hash`, besides those of [`baton user \
                add`](commands.md#baton-user-add)
                """, example: .commented(#""users.json5""#), scope: .sharedInChecksum("smtp.usersFile")
            ).alsoReportingChanges(\.smtp.users).checksummed { $0.usersChecksumInput }.withCheck {
                $0.checkUsersFile($1)
            },
            Setting(
                "relayFrom", \.smtp.relayFrom, .networks(),
                """
                clients that may relay without a login. Never include a load balancer or NAT gateway that hides \
                client addresses: that makes an open relay
                """, example: .active(#"["127.0.0.0/8", "::1"]"#)
            ).withCheck { $0.checkRelayFrom($1) },
            Setting(
                "maximumMessageSize", \.smtp.maximumMessageSize, .size(from: .kibibytes(64), to: .gibibytes(1)),
                "lowered automatically if every upstream's limit is smaller"),
            // RFC 5321 §4.5.3.1.8: at least 100 recipients.
            Setting(
                "maximumRecipients", \.smtp.maximumRecipients, .integer(100...50_000),
                "per message; the [envelope's size](smtp.md#envelope-size) is limited too"),
            Setting(
                "maximumConnections", \.smtp.maximumConnections, .integer(1...100_000),
                "per node; 10 % is reserved for `relayFrom`"),
            Setting(
                "maximumConnectionsPerAddress", \.smtp.maximumConnectionsPerAddress, .optional(.integer(1...100_000)),
                "per client IP address",
                default: "200; in `relayFrom` or after a login, half of `maximumConnections`",
                example: .commented("200")),
            Setting(
                "maximumMessagesPerSession", \.smtp.maximumMessagesPerSession, .optional(.integer(1...10_000_000)),
                """
                ends a session with `421`, which spreads long-lived clients over the nodes. A client that does not \
                reconnect may lose its unsent mail
                """, default: "1000; none for trusted clients", example: .commented("1000")),
            Setting(
                "maximumSessionAge", \.smtp.maximumSessionAge, .optional(.duration(from: .seconds(10), to: .days(7))),
                "likewise by age. Either key, if set, applies to all clients",
                default: "`10m`; none for trusted clients", example: .commented(#""10m""#)),
            Setting(
                "maximumHold", \.smtp.maximumHold, .durationOrOff(from: .minutes(1), to: .days(366)),
                "how far ahead clients may schedule mail"),
            Setting(
                "addMissingHeaders", \.smtp.addMissingHeaders, .boolean,
                "adds a missing `From`, `Date` and `Message-ID`"),
            Setting("keepBcc", \.smtp.keepBcc, .boolean, "leaves `Bcc` in the header"),
            Setting(
                "domain", \.smtp.domain,
                .text("domain", expecting: #"a domain such as "example.com""#, where: isDomainName),
                "[appended](smtp.md#repairs) to addresses such as `root`; without it, such recipients are rejected",
                example: .commented(#""example.com""#)),
            Setting(
                "idempotencyHeader", \.smtp.idempotencyHeader,
                .emptyOr(
                    .text(
                        "field name",
                        expecting: #"the name of a header field such as "Idempotency-Key", or "" for none"#,
                        where: isFieldName)),
                "identifies [duplicate submissions](smtp.md#repeated-messages), unless it is empty"),
            perAddress,
            Setting(
                "senderDomains", \.smtp.senderDomains,
                .list("patterns of domains", expecting: #"a domain such as "example.com""#) {
                    $0.contains("@") ? nil : Glob($0)
                }, "the only sender domains that are accepted", default: "all",
                example: .commented(#"["example.com", "*.example.com"]"#)
            ).withCheck { $1.warnOfNegatedPatterns(in: "senderDomains") },
            Setting("earlyTalkers", \.smtp.earlyTalkers, .choice(), "for clients that do not wait for replies"),
            Setting(
                "tarpit", \.smtp.tarpit, .duration(from: .zero, to: .minutes(1)),
                "the longest delay of a reply after repeated errors; `relayFrom` is exempt"),
            Setting(
                "foreignFrom", \.smtp.foreignFrom, .choice(),
                "for mail whose [`From` is not among the user's `senders`](smtp.md#authors-and-dkim)"),
            Setting(
                "hideClient", \.smtp.hideClient, .boolean,
                "omits the client's name and address from [`Received`](smtp.md#hiding-internal-hosts)"),
            Setting(
                "rejectSenders", \.smtp.rejectedSenders, values: "addresses, domains, patterns",
                """
                envelope senders that are rejected, also over HTTP. The first match decides, and a leading `!` marks \
                an exception
                """, example: .commented(#"["!ops@old.example", "old.example"]"#),
                read: { $0.readRejectedSenders($1.section) }
            ).reported(as: "smtp.rejectedSenders"),
            Setting(
                "certificateFile", \.smtp.certificateFile, .file("PEM"),
                "the default certificate, with its chain; reloaded when it changes", default: "required for TLS",
                example: .commented(#""relay.pem""#)),
            Setting(
                "privateKeyFile", \.smtp.privateKeyFile, .file("PEM"), "its key, which must not be world-readable",
                default: "required for TLS", example: .commented(#""relay.key""#)),
            Setting(
                "certificates", \.smtp.otherCertificates,
                values: "up to 1,000 of `{ certificateFile, privateKeyFile }`", "further certificates, selected by SNI",
                example: .commented(#"[{ certificateFile: "mx.pem", privateKeyFile: "mx.key" }]"#),
                read: { $0.readCertificates($1.section, $1.directory) }
            ).excludedFromChecksum(),
            Setting(
                "relayFromCertificates", \.smtp.relayFromCertificates, values: "names, `*`, SHA-256 fingerprints",
                """
                client certificates that may relay. Names and `*` match only those verified against the listener's \
                `clientCaFile`
                """, example: .commented(#"["app.example.net"]"#), read: { $0.readRelayFromCertificates($1.section) }),
        ]
    ).required("smtp: { hostname: …, listeners: […] }")

    private static let perAddress = Setting(
        section: "perAddress", "limits per client IP address (IPv6: per /64)",
        members: [
            Setting(
                "rate", \.smtp.perAddress.rates, values: "up to 8 rates",
                "messages or recipients; the only limit here that applies to `relayFrom`",
                example: .commented(#""100000/h""#), read: { $0.smtp.perAddress.rates = $0.rates($1.section) }),
            Setting("connectionRate", \.smtp.perAddress.connectionRate, .rateOrOff, "connections without a login"),
            Setting("errorRate", \.smtp.perAddress.errorRate, .rateOrOff, "beyond it, new connections get `421`"),
        ]
    ).reported(as: "smtp.perAddress")

    private static let listeners = Setting(
        "listeners", \.smtp.listeners, values: "1 to 32", "[where clients connect](#smtplisteners)",
        example: .active(listenersExample), read: { $0.readListeners($1.section, $1.directory) }
    ).required(#"listeners: [{ address: "0.0.0.0:25" }]"#).checksummed {
        canonicalDescription(unordered: $0.smtp.listeners, without: "address")
    }

    private static let listenersExample =
        """
        [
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
        ]
        """

    private static func isFullAddress(_ text: String) -> Bool {
        (try? Address(path: text.utf8))?.domain.isEmpty == false
    }

    private static func isFieldName(_ name: String) -> Bool {
        name.utf8.count <= 70 && name.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && $0 != 0x3a }
    }
}
