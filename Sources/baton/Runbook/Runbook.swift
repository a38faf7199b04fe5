internal import Node

/// What `baton explain` prints for each problem that `baton status` can name.
struct Runbook: Codable, Sendable {
    var name: String
    var title: String
    var text: String

    init(_ kind: Problem.Kind, title: String, text: String) {
        (name, self.title, self.text) = (kind.rawValue, title, text)
    }

    static let entries = Problem.Kind.allCases.map(entry)

    private static func entry(for kind: Problem.Kind) -> Runbook {
        switch kind {
        case .upstreamDown: upstreamDown
        case .diskLow: diskLow
        case .reloadRefused: reloadRefused
        case .restartNeeded: restartNeeded
        case .certificateExpiry: certificateExpiry
        case .diskBroken: diskBroken
        case .queueFull: queueFull
        case .destinationDeferred: destinationDeferred
        case .journalDamaged: journalDamaged
        case .journalNewer: journalNewer
        case .nodeDown: nodeDown
        case .noMajority: noMajority
        case .tooFewNodes: tooFewNodes
        case .journalOwnerless: journalOwnerless
        case .noAnswer: noAnswer
        case .partition: partition
        case .clock: clock
        case .copyLacking: copyLacking
        case .singleCopy: singleCopy
        case .nodeDrained: nodeDrained
        case .upstreamOff: upstreamOff
        case .versionSkew: versionSkew
        case .configurationSkew: configurationSkew
        case .peerRefused: peerRefused
        case .nodeNameTaken: nodeNameTaken
        case .noUpstream: noUpstream
        case .upstreamUnreachableHere: upstreamUnreachableHere
        case .upstreamLoginFailed: upstreamLoginFailed
        case .upstreamSecretUnusable: upstreamSecretUnusable
        case .upstreamRefusing: upstreamRefusing
        case .upstreamBlocked: upstreamBlocked
        case .bounceStorm: bounceStorm
        case .upstreamCertificate: upstreamCertificate
        case .upstreamBudgetSpent: upstreamBudgetSpent
        case .suspended: suspended
        case .redirected: redirected
        case .foreignFrom: foreignFrom
        case .recordsFull: recordsFull
        }
    }
}

/// What one node can have by itself.
extension Runbook {
    static let upstreamDown = Runbook(
        .upstreamDown, title: "an upstream takes no mail",
        text: """
            It cannot be reached, or refuses before any message is named: at connect, greeting, EHLO, STARTTLS.
            That speaks of the upstream, never of a message: nothing bounces because of it before its lifetime ends.

            Baton sends by the other upstreams of the route, tries this one again after a growing pause, and gives it
            mail slowly at first when it is back. With no other upstream, messages are shown as waiting for it.

            What to do
            1. baton upstreams show NAME     the last words of the upstream
            2. a refusal (554, 421): ask its operator; an account may be suspended or an address blocked
            3. no connection: name, port and firewall; a connection from this machine: openssl s_client or nc
            4. of type "mx" (five domains in a row gave no answer): name servers, the network, or a firewall before port 25,
               which many hosting companies have and open on request
            5. gone for long: baton upstreams disable NAME, or another upstream in the configuration, then baton reload
            """)

    static let diskLow = Runbook(
        .diskLow, title: "the data directory has too little free space",
        text: """
            Below the mark (node.minimumFree; by default 2 GiB or 10 %) no mail is accepted: clients get
            452 4.3.1 and keep it. What is queued goes on being delivered, from space that was kept for that.

            Baton accepts again by itself as soon as there is enough.

            What to do
            1. df -h                         what else fills the file system
            2. baton queue summary --by to   a long queue for one destination
            3. a larger disk, or a smaller node.minimumFree if this one is small on purpose
            """)

    static let reloadRefused = Runbook(
        .reloadRefused, title: "a new configuration was not taken over",
        text: """
            When the configuration was read again, it or a file that it names (a certificate, a key, a secret) had errors. The node
            runs on with all that it had.

            What to do
            1. baton config check FILE       all that is wrong with it
            2. baton reload                  when it is mended: the problem ends with a reload that succeeds
            """)

    static let restartNeeded = Runbook(
        .restartNeeded, title: "a changed setting takes effect at the next start",
        text: """
            A reload takes over most of the configuration. What the problem names stays as it was until the node starts again.

            What to do
            1. baton drain NODE              the others take its work
            2. systemctl restart baton       then the next node
            """)

    static let certificateExpiry = Runbook(
        .certificateExpiry, title: "a certificate of this node expires soon, or has expired",
        text: """
            Clients that verify the relay's certificate send it no mail after that day; those that do not, go on. A certificate
            that an upstream is shown (upstreams[].certificateFile) may end its deliveries.

            What to do
            1. baton doctor                  which file, for which names, until when
            2. renew it, in place of the old file, its key too
            3. systemctl reload baton        takes the new one; no session is dropped. If it does not fit its key, the old one
                                             stays in force and baton status shows reload-refused
            """)

    static let diskBroken = Runbook(
        .diskBroken, title: "the data directory cannot be written",
        text: """
            A write or sync failed, and at the start a test file failed too. A disk that failed a sync may have lost
            anything since the last one, so Baton does not go on with it: no mail is taken, none is delivered.

            What was accepted is on the disk and waits.

            What to do
            1. dmesg, smartctl -a            what the disk says
            2. repair or replace it, copy the data directory, restart baton
            3. baton journal export OUT --data DIR     reads every unfinished message without a node
            """)

    static let queueFull = Runbook(
        .queueFull, title: "the queue holds as many messages as it may",
        text: """
            The queue's index is in memory and bounded. Clients get 452 and keep new mail; messages leave as always.

            What to do
            1. baton queue summary --by upstream, --by reply     why they stay
            2. baton upstreams                                   one that is down or slow
            3. baton queue cancel --from ADDRESS                 a sender that floods
            """)

    static let destinationDeferred = Runbook(
        .destinationDeferred, title: "mail waits for a recipient domain that defers",
        text: """
            The last transactions for it were all deferred (4xx) for a reason of its own: it can't be reached, has
            trouble, or wants less. Its messages are parked: they take no connection and stand in nobody's way.

            Baton tries one message at a time, each after twice the wait of the one before (5 s to 15 min). Once it
            takes one, two go, then four, until all are gone. Nothing is bounced before its lifetime ends.

            What to do
            1. baton queue summary --by destination     which domains, and what they say
            2. baton queue retry ID                     tries one now; if it is taken, the others follow
            3. baton queue bounce --to @DOMAIN          if it is gone for good
            """)

    static let journalDamaged = Runbook(
        .journalDamaged, title: "a journal file had a bad frame",
        text: """
            At its start Baton found bytes in a journal that are no frame: a torn write at a power cut (only the end is
            lost, and nothing of it had been answered with 250), or a disk that changed bytes.

            Everything readable is in the queue. If frames came after the damage, their messages were moved to a new
            journal and the old file is kept as *.damaged; what lay in the gap is gone on this node. Messages whose
            outcome may have been in the gap are uncertain: they may arrive twice.

            What to do
            1. baton queue list --uncertain
            2. dmesg, smartctl -a, memtest: find out why, before it happens again
            """)

    static let journalNewer = Runbook(
        .journalNewer, title: "a journal was written by a newer version",
        text: """
            It holds frames that this version does not know, and so cannot deliver safely. Its messages wait.

            What to do: start the newer version again on this data directory.
            """)
}
