import Primitives
import SMTP

extension Setting {
    static let canary = Setting(
        section: "canary", "Sends a test message through each upstream, and routes by where it arrives.",
        example: .commented(), scope: .sharedInChecksum("routing"),
        members: [
            Setting(
                "from", \.canary.from, values: "address", "the sender, in a domain of your real mail",
                example: .active(#""canary@example.com""#), read: { $0.canary.from = $1.section.asciiAddress($1.key) }
            ).required(#"the sender of canaries, such as "canary@example.com""#),
            Setting(
                "seeds", \.canary.seeds, values: "up to 10 addresses, or `{ address, provider, imap }`",
                "the [recipients](canaries.md#seeds); `[]` turns canaries off",
                example: .active(
                    #"[{ address: "seed@example.net", imap: { address: "imap.example.net:993", passwordFile: "seed.password" } }]"#
                ),
                read: { $0.readSeeds($1.section, $1.directory) }
            ).required(#"the recipients of canaries, such as ["seed@example.net"]"#),
            Setting(
                "upstreams", \.canary.upstreams, values: "names of upstreams", "the upstreams to test", default: "all",
                example: .active(#"["main", "own"]"#),
                read: { $0.canary.upstreams = $0.upstreamNames($1.section, $1.key) }
            ).withCheck { _, section in
                guard case .array(let names)? = section.value("upstreams")?.kind, names.isEmpty else { return }
                section.addError(
                    "upstreams", "empty: omit the key to test all upstreams, or set seeds: [] to test none")
            },
            Setting(
                "interval", \.canary.interval, .duration(from: .seconds(1), to: .days(1)),
                "the time between rounds; each sends one message for every upstream and seed"),
            Setting(
                "timeout", \.canary.timeout, .duration(from: .seconds(5), to: .hours(6)),
                "how long a canary may take to arrive or be confirmed"),
            Setting(
                "policy", \.canary.policy, .choice(),
                "whether bad results [move mail](canaries.md#routing), or only warn"),
        ], check: { $0.warnOfCanaryQuota($1) })
}
