import EventLoop
import MailHistory
import Primitives

extension Setting {
    static let node = Setting(
        section: "node", scope: .local,
        members: [
            Setting(
                "name", \.node.name,
                .text(
                    "up to 32 of `a-z`, `0-9`, `-`", expecting: "up to 32 characters from a-z, 0-9 and -",
                    where: isNodeName), "the node's unique name; recorded in the data directory",
                example: .active(#""a""#)
            ).required(#"a short name for this node, such as "a""#).needingRestart(),
            Setting(
                "dataDirectory", \.node.dataDirectory, .path(),
                "holds this node's queue; needs a local file system that survives a reboot"
            )
            .needingRestart(),
            Setting(
                "zone", \.node.zone, .optional(.text),
                "the failure domain; copies are [spread over zones](../operate/hosts.md#zones)",
                example: .commented(#""eu-1a""#)),
            Setting(
                "minimumFree", \.node.minimumFree, .optional(.size(from: 0)),
                "with less free space, the node is not ready, and [soon](smtp.md#waiting) new mail gets `452`",
                default: "10 % of the disk",
                example: .commented(#""2GiB""#)),
            Setting(
                "publicAddresses", \.node.publicAddresses,
                .list("addresses", expecting: #"a public address such as "198.51.100.7""#) {
                    IPAddress($0) == nil ? nil : $0
                }, "the source addresses of a node behind NAT, for `baton domain check`",
                default: "the local addresses", example: .commented(#"["198.51.100.7"]"#)),
            Setting(
                "ioThreads", \.node.ioThreads, .integer(1...64),
                "threads for SMTP connections with TLS or messages over 16 KiB; lower it under a CPU quota",
                default: "one per core, at most 16", example: .commented("4")
            ).needingRestart(),
        ]
    ).required(#"node: { name: "a" }"#)

    static let cluster = Setting(
        section: "cluster",
        """
        Nodes share one queue and take over a failed node's mail automatically. Without `listen`, this node \
        runs standalone and keeps the only copy of its mail. Create a secret with: head -c 32 /dev/urandom | \
        base64
        """,
        members: [
            Setting(
                "name", \.cluster.name, values: "up to 255 bytes",
                "must be the same on all nodes; a data directory can be used by only one cluster", default: "`baton`",
                example: .active(#""mail""#), scope: .sharedInChecksum("cluster"),
                read: { $0.readClusterName($1.section) }
            ).needingRestart(),
            Setting(
                "listen", \.cluster.listen, .listenAddress,
                "where the other nodes connect, without a balancer, proxy or NAT",
                example: .commented(#""10.0.0.1:7400""#), scope: .local
            ).needingRestart(),
            Setting(
                "advertise", \.cluster.advertise, values: "address or name, and port",
                "the address for the other nodes; required when `listen` is `0.0.0.0`", default: "`listen`",
                example: .commented(#""10.0.0.1:7400""#), scope: .local, read: { $0.readAdvertisedAddress($1.section) }
            ).needingRestart(),
            Setting(
                "peers", \.cluster.peers, values: "up to 64 addresses or names, and ports",
                "all nodes, including this one; one name may resolve to all",
                example: .commented(#"["10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"]"#),
                read: { $0.readPeers($1.section) }
            ).excludedFromChecksum(),
            Setting(
                "secretFiles", \.cluster.secretFiles, values: "1 to 8 files of at least 16 bytes",
                "shared secrets; the node uses the first and accepts any", default: "required with `listen`",
                example: .commented(#"["cluster.secret"]"#), read: { $0.readSecretFiles($1.section, $1.directory) }
            ).excludedFromChecksum(),
            Setting(
                "replicas", \.cluster.replicas, values: "1 to 7, at most the number of nodes", "copies of each message",
                default: "3, or fewer with fewer nodes", example: .commented("3"), scope: .sharedInChecksum("cluster"),
                read: { $0.readReplicas($1.section) }),
            Setting(
                "lease", \.cluster.lease, .duration(from: .milliseconds(500), to: .seconds(60)),
                "how long a node may be unreachable before its mail is taken over", example: .commented(),
                scope: .sharedInChecksum("cluster")),
            Setting(
                "fastFailover", \.cluster.fastFailover, .boolean,
                "takes over at once if a node's port refuses connections", example: .commented(),
                scope: .sharedInChecksum("cluster")),
            Setting(
                "healAfter", \.cluster.healAfter, .duration(from: .seconds(10), to: .days(7)),
                """
                how long a node may be unreachable before its copies are rebuilt on a spare node; should exceed a \
                restart or upgrade
                """, example: .commented()),
            Setting(
                "healRate", \.cluster.healRate, .size(from: .kibibytes(100), to: .gibibytes(10), per: "/s"),
                "each node's bandwidth for rebuilding copies", example: .commented()),
        ])

    static let log = Setting(
        section: "log",
        members: [
            Setting("level", \.log.level, .choice(), "the least severe level that is logged"),
            Setting(
                "format", \.log.format, .choice([.text, .json]),
                "the format of [the log](logs.md), which has one line for each event"),
        ])

    static let history = Setting(
        section: "history", "Message history for `baton find` and `baton report`.",
        members: [
            Setting(
                "retention", \.history.retention, .durationOrOff(from: .days(1), to: .days(397)),
                "for single messages; totals are kept for 13 months"),
            Setting(
                "maximumSize", \.history.size, .size(from: .mebibytes(64)),
                """
                per node; beyond it, or [on a full disk](../../runbook.md#history-trimmed), the oldest days lose their \
                finished messages but keep their totals. This limit spares the current day
                """),
            Setting(
                "subjects", \.history.hasSubjects, .boolean,
                "records the first 255 bytes of each subject, also in the traces"),
        ])

    static let events = Setting(
        section: "events", "The events for webhooks, feeds and reports.", example: .commented(),
        members: [
            // The minimum is four days, because webhooks are retried for three.
            Setting(
                "retention", \.events.retention, .duration(from: .days(4), to: .days(397)),
                "how long [events](webhooks.md#storage-and-limits) are kept"),
            Setting(
                "maximumSize", \.events.maximumSize, .size(from: .mebibytes(1)),
                "limits each node's `events/store.db`, but not `events/index.db`"),
        ])

    private static func isNodeName(_ name: String) -> Bool {
        name.utf8.count <= 32
            && name.utf8.allSatisfy { (0x61...0x7a).contains($0) || (0x30...0x39).contains($0) || $0 == 0x2d }
    }
}
