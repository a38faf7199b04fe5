import EventLoop
import Primitives
import Routing

extension Setting {
    static let admin = Setting(
        section: "admin", "The admin API over TCP, in addition to the Unix socket, which needs no token.",
        example: .commented(),
        members: [
            Setting(
                "listen", \.admin.listen, .listenAddress, "the [admin API](http.md) and the dashboard",
                default: "only the socket `DATADIRECTORY/admin.sock`", example: .active(#""127.0.0.1:7480""#)),
            Setting(
                "tokenFile", \.admin.tokenFile, .file(), "a token with full access; `listen` requires this or `users`",
                example: .active(#""admin.token""#)),
            Setting(
                "users", \.admin.users, values: "`[{ name, role, tokenFile }]`",
                """
                operators with their [role](../operate/security.md#who-may-do-what): `read`, `operate` or `administer`. Users \
                who share a token get the lowest of their roles
                """, example: .active(#"[{ name: "ann", role: "operate", tokenFile: "ann.token" }]"#),
                read: { $0.readAdminUsers($1.section, $1.directory) }
            ).checksummed { canonicalDescription(unordered: $0.admin.users) },
            certificateFile(\.admin.certificateFile, example: "admin.pem"),
            privateKeyFile(\.admin.privateKeyFile, example: "admin.key"),
        ], check: { $0.checkAdmin($1) })

    static let health = Setting(
        section: "health", "For load balancers and Prometheus.",
        members: [
            Setting(
                "listen", \.health.listen, .listenAddress, "`/healthz`, `/readyz` and `/metrics`, without a token",
                example: .active(#""127.0.0.1:7481""#))
        ])

    static let http = Setting(
        section: "http", example: .commented(),
        members: [
            Setting(
                "trustedProxies", \.trustedProxies,
                .networks(expecting: #"a proxy's address or network such as "10.0.0.9/32""#),
                "the load balancers whose `X-Forwarded-For` names the client, on every HTTP listener",
                example: .active(#"["10.0.0.9"]"#))
        ], check: { $0.checkTrustedProxies($1) })

    static let api = Setting(
        section: "api",
        """
        Sending over HTTP, with Baton's own API or those of SendGrid, Amazon SES, Mailgun, Postmark and \
        Resend. Create keys with `baton key add NAME`. Plain HTTP is for a load balancer that terminates \
        TLS.
        """, example: .commented(),
        members: [
            Setting(
                "listen", \.api.listen, .listenAddress, "the listener for [sending over HTTP](sending.md)",
                example: .active(#""0.0.0.0:8025""#)
            ).required(#"an address such as "0.0.0.0:8025""#),
            certificateFile(\.api.certificateFile, example: "api.pem"),
            privateKeyFile(\.api.privateKeyFile, example: "api.key"),
        ], check: { $0.checkAPI($1) })

    static let tracking = Setting(
        section: "tracking", "Open and click tracking, and unsubscribe links.", example: .commented(),
        members: [
            Setting(
                "listen", \.tracking.listen, .listenAddress,
                "the listener for [pixels, links and the unsubscribe page](tracking.md)",
                example: .active(#""0.0.0.0:8026""#)
            ).required(#"an address such as "0.0.0.0:8026""#),
            Setting(
                "url", \.tracking.url, values: "a URL without a query",
                "how links start, such as `https://t.example.com`; must lead to `listen` on any node",
                example: .active(#""https://t.example.com""#), read: { $0.readTrackingURL($1.section) }
            ).required(#"a URL such as "https://t.example.com", which leads to tracking.listen"#),
            certificateFile(\.tracking.certificateFile, example: "t.pem"),
            privateKeyFile(\.tracking.privateKeyFile, example: "t.key"),
            Setting(
                "opens", \.tracking.opens, .userNames,
                #"whose mail has open tracking unless a message says otherwise; `"*"` for all"#,
                example: .active(#"["shop"]"#)),
            Setting(
                "clicks", \.tracking.clicks, .userNames, "likewise for click tracking", example: .active(#"["shop"]"#)),
            Setting(
                "revoked", \.tracking.revoked, .userNames,
                "whose tracked links get 404 instead of a redirect. Unsubscribe links keep working",
                example: .active("[]")),
            Setting(
                "storeAddresses", \.tracking.storeAddresses, .boolean,
                "records the IP address of each open, click and unsubscribe"),
        ], check: { $1.checkCertificatePair() })

    static let feedback = Setting(
        section: "feedback", "Receives bounces, complaints and delivery events for mail that an upstream has accepted.",
        example: .commented(),
        members: [
            Setting(
                "listen", \.feedback.listen, .listenAddress, "webhook listener; serves only `POST /feedback/UPSTREAM`",
                example: .active(#""0.0.0.0:7443""#)),
            certificateFile(\.feedback.certificateFile, example: "b.pem"),
            privateKeyFile(\.feedback.privateKeyFile, example: "b.key"),
            Setting(
                "domain", \.feedback.domain, values: "domain",
                """
                the domain that [receives bounces](feedback.md#bounces-and-complaints-by-mail); its MX records must \
                point to the nodes
                """, example: .active(#""b.example.net""#), read: { $0.readFeedbackDomain($1.section) }),
            Setting(
                "secretFile", \.feedback.secretFile, .file(),
                "signs the VERP-style senders; must be the same on every node", default: "the cluster's secret",
                example: .active(#""feedback.secret""#)),
            Setting(
                "keepFor", \.feedback.keep, values: "`1s` to `7d`, `off`",
                "how long after the `250` unconfirmed mail is [kept for a resend](resending.md#kept-mail)",
                default: "by provider, 4 to 74 hours", example: .active(#""4h""#),
                read: { $0.readMailRetention($1.section) }
            ).reported(as: mailRetentionKeyNames),
            Setting(
                "keepSize", \.feedback.keep.size, .size(from: .mebibytes(1), to: .gibibytes(1024)),
                "the most kept mail on a node"
            ).reported(as: mailRetentionKeyNames),
            Setting(
                "keepRecipients", \.feedback.keep.recipients, .integer(1...1_000_000),
                "the most recipients of kept mail on a node, which bounds its memory"
            ).reported(as: mailRetentionKeyNames),
        ], check: { $0.checkFeedbackListener($1) }
    ).withCheck { $0.checkUpstreamFeedback($1) }

    private static let mailRetentionKeyNames = "feedback.keepFor, keepSize or keepRecipients"

    private static func certificateFile(_ property: Property<String?>, example: String) -> Setting {
        Setting(
            "certificateFile", property, .file("PEM"), "the certificate for HTTPS", default: "plain HTTP",
            example: .active("\"\(example)\""))
    }

    private static func privateKeyFile(_ property: Property<String?>, example: String) -> Setting {
        Setting("privateKeyFile", property, .file("PEM"), "the certificate's key", example: .active("\"\(example)\""))
    }
}
