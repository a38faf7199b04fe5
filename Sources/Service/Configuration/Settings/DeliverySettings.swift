import Primitives
import Routing
import SMTP

extension Setting {
    static let delivery = Setting(
        section: "delivery", scope: .sharedInChecksum("delivery"),
        members: [
            Setting(
                "retry", \.delivery.retry, .retryWaits,
                """
                intervals between attempts; the last repeats. Early attempts, as after a reload, do not advance the \
                schedule
                """),
            Setting("lifetime", \.delivery.lifetime, .messageLifetime, "the time until a queued message bounces"),
            Setting(
                "nullSenderLifetime", \.delivery.nullSenderLifetime, .messageLifetime,
                "the time until a queued bounce is dropped"),
            Setting(
                "delayWarning", \.delivery.delayWarning, .durationOrOff(from: .seconds(10), to: .days(60), like: "4h"),
                "the time until the sender gets one delay warning"),
            Setting(
                "uncertain", \.delivery.uncertain, .choice([.resend, .hold]),
                "for mail that [may have been delivered](delivery.md#sent-once-or-twice)"),
            bounces,
            Setting(
                "softBounce", \.delivery.softBounce, .boolean,
                "retries permanent failures instead of bouncing; useful during a migration"
            ).withCheck { configuration, section in
                guard configuration.delivery.softBounce else { return }
                section.addWarning(
                    "softBounce", "enabled: mail that upstreams reject permanently is retried until it expires")
            },
            Setting(
                "drainTimeout", \.delivery.drainTimeout, .duration(from: .seconds(1), to: .minutes(10)),
                "how long a [drain or shutdown](../operate/restarts.md) may take; busy clients get four fifths of it"),
            Setting(
                "replyRules", \.delivery.replyRulesFile, .optional(.path("file", expecting: "a file's path")),
                "[your own rules for replies](replies.md#rules-of-your-own); see `baton classify --help`",
                example: .commented(#""replies.tsv""#)
            ).alsoReportingChanges(\.delivery.replyRules).checksummed {
                canonicalDescription($0.delivery.replyRules as Any)
            }
            .reported(
                as: "delivery.replyRulesFile"),
            Setting(
                "checkInterval", \.delivery.checkInterval, .durationOrOff(from: .seconds(5), to: .days(1), like: "5m"),
                "how often a node [tests](health.md#what-baton-tests-by-itself) idle upstreams and sender domains"),
        ])

    private static let bounces = Setting(
        section: "bounces", "how bounces are sent",
        members: [
            Setting("send", \.delivery.bounces.send, .boolean, "`false` turns bounces off"),
            Setting(
                "from", \.delivery.bounces.from,
                .optional(
                    .text("address", expecting: #"a mail address such as "postmaster@example.net""#) {
                        (try? Address(path: $0.utf8)) != nil
                    }), "their sender", default: "`postmaster@HOSTNAME`",
                example: .active(#""postmaster@relay.example.net""#)),
            Setting(
                "upstreams", \.delivery.bounces.upstreams, values: "names of upstreams",
                "the upstreams that carry them", default: "by `routes`", example: .active(#"["own"]"#),
                read: { $0.delivery.bounces.upstreams = $0.upstreamNames($1.section, $1.key) }),
            Setting(
                "rate", \.delivery.bounces.rate, .rateOrOff,
                "limits bounces per address, which protects victims of forged senders"),
        ]
    ).reported(as: "delivery.bounces")

    static let suppressions = Setting(
        section: "suppressions", "The list of addresses that receive no mail; see `baton suppressions`.",
        members: [
            Setting(
                "check", \.suppressions.check, .choice(),
                "whether [suppressed recipients](delivery.md#suppressed-recipients) are rejected or bounced"),
            Setting(
                "hardBounces", \.suppressions.hardBounces, .boolean,
                "suppresses an address that bounces as a bad recipient"),
            Setting(
                "expiry", \.suppressions.expiry, .duration(from: .hours(1), to: .days(3650)),
                "how long a bounce suppresses an address"),
            Setting(
                "outageDeferral", \.suppressions.outageDeferral, .duration(from: .seconds(10), to: .days(3)),
                "how long mail is deferred in [a provider's outage](delivery.md#provider-outages)"),
        ])

    static let senderReputation = Setting(
        section: "senderReputation",
        "Watches each sender for loops, hard bounces, complaints and unusual volume; see `baton reputation`.",
        scope: .sharedInChecksum("delivery"),
        members: [
            Setting(
                "policy", \.senderReputation.policy, .choice(),
                "what happens to [a mail loop or a bad list](reputation.md); `baton setup` writes `hold`"),
            Setting(
                "exemptUsers", \.senderReputation.exemptUsers, .userNames, "API keys and users that are not watched",
                example: .active("[]")),
            Setting(
                "exemptClients", \.senderReputation.exemptClients, .networks(),
                "clients without a login that are not watched", example: .active("[]")),
            Setting(
                "exemptRecipients", \.senderReputation.exemptRecipients,
                .list("addresses, with `*`", expecting: #"an address, or a pattern such as "*@example.com""#) {
                    $0.contains(bytes: "@") ? Glob(($0.hasPrefix(bytes: "@") ? "*" : "") + $0.lowercased()) : nil
                }, "recipients that may get any number of copies of a message", example: .active("[]")),
        ])
}
