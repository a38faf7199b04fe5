/// Problems with upstreams and with what they say (`Node/Status/NodeUpstreamProblems.swift`).
extension Runbook {
    static let noUpstream = Runbook(
        .noUpstream, title: "no upstream is configured",
        text: """
            The configuration names no upstream, as after an installation. The SMTP ports refuse connections, or reply
            451 if they were already open. Baton does not fall back to direct delivery.

            What to do
            1. baton config example          shows upstreams of every kind, also delivery to the recipients' own hosts
            2. write upstreams in the configuration, /etc/baton/baton.json5 after an installation from a package
            3. baton config check FILE       then: baton reload
            """)

    static let upstreamUnreachableHere = Runbook(
        .upstreamUnreachableHere,
        title: "an upstream can't be reached from one node, while others work with it",
        text: """
            Only this node's connections fail; other nodes delivered by the same upstream meanwhile. So the fault lies between
            this node and the upstream: a route, a firewall, an address that the upstream does not allow.

            Baton takes it for the node's own fault: the upstream stays open for the others, and this node's mail goes by other
            upstreams of the route, or waits. It tries again by itself.

            What to do
            1. baton doctor                  on that node: names, routes, certificates
            2. baton upstreams show NAME     what the connection ends with
            3. it will take long: baton drain NODE, so that the others deliver its mail
            """)

    static let upstreamLoginFailed = Runbook(
        .upstreamLoginFailed, title: "an upstream does not let Baton in",
        text: """
            It refused the login, or every connection before any message was named (a 554 greeting, 535 to AUTH). That is
            between us and the upstream: no message is at fault, none is bounced.

            Baton sends by the other upstreams of the route, and tries this one once a minute, so that no account is locked.

            What to do
            1. baton upstreams show NAME     its words
            2. account, password and permitted addresses, unpaid bills, at the upstream's console; a new password in
               passwordFile (or tokenFile) counts from the next login on
            3. baton upstreams reset NAME    tries it at once
            """)

    static let upstreamSecretUnusable = Runbook(
        .upstreamSecretUnusable, title: "an upstream's token or password file cannot be used",
        text: """
            The file named by tokenFile or passwordFile is missing, unreadable, empty, larger than 64 KiB, or accessible to all
            users. A common cause is a renewal script that creates the new file with the default umask.

            Baton keeps using the secret that it read last. If there is none, or the upstream rejects it, mail uses the other
            upstreams of the route or waits. The node cannot restart or reload while the file is missing or accessible to all.

            What to do
            1. baton status                  names the node, the file and the fault
            2. fix the file, and set umask 027 in the script that writes it; no reload is needed
            3. baton upstreams reset NAME    retries a failed login at once
            """)

    static let upstreamRefusing = Runbook(
        .upstreamRefusing, title: "an upstream refuses one transaction after another",
        text: """
            It can be reached and lets Baton in, but took none of the last 20 transactions or more: 'relaying denied', 'account
            suspended', a sender that it does not know, 421. Refusals of single recipients do not count.

            Each new message still gets its first try, over one connection, and senders take turns. What is refused goes by the
            other upstreams of the route, or waits. A refusal of the account or of the right to relay bounces only when it is
            repeated an hour later and the upstream took other mail meanwhile; until then one such message is tried a minute.

            What to do
            1. baton upstreams show NAME             its words
            2. baton queue summary --by reply        what waits, and why
            3. the account, its right to relay and its senders, at the upstream's console
            4. baton upstreams reset NAME            tries at once all that waits because of it
            """)

    static let upstreamBlocked = Runbook(
        .upstreamBlocked, title: "a mailbox provider refuses an upstream",
        text: """
            Most of the latest results of this upstream at this provider were refusals for the upstream's sake: its address, its
            network or its reputation (class policy-block), or its pace (rate-limited). They may come as SMTP replies, or later, in
            the upstream's event feed or as bounces: what it has taken by then is out of Baton's reach.

            Baton sends this provider's mail by the other upstreams, and nothing else changes. It tries one message a minute, and
            once that is taken, gives the share back in steps of 10 % after 20 good results each.
            With no other upstream the mail waits for the probes.

            What to do
            1. baton upstreams show NAME --at PROVIDER      since when, what it says, when the next probe goes
            2. the provider's postmaster pages; a listing (DNSBL) that the reply names; who sent what: baton queue summary --by user
            3. solved: baton upstreams reset NAME --at PROVIDER
            """)

    static let bounceStorm = Runbook(
        .bounceStorm, title: "an upstream refuses nearly everything, and its bounces are held",
        text: """
            More than half of its last 100 results are 5xx that speak neither of a recipient nor of a domain. When an upstream is
            misconfigured, or a filter goes wild, it would bounce a day's mail in a minute.

            Baton goes on sending, and holds what is refused so instead of bouncing it. Refusals of recipients bounce as ever.

            What to do
            1. baton upstreams show NAME                    its words
            2. baton queue list --state held --upstream NAME
            3. mended: baton upstreams reset NAME           its refusals are believed again
               and baton queue release --upstream NAME      what was held is tried again
            4. they were right: baton queue bounce --upstream NAME
            """)

    static let upstreamCertificate = Runbook(
        .upstreamCertificate, title: "an upstream's certificate ends soon, or has ended",
        text: """
            The certificate that it showed last ends within 14 days. With tls: "verify" no connection will be made after that, and
            its mail goes by the other upstreams, or waits. With other modes nothing changes: it is not looked at.

            What to do
            1. baton upstreams show NAME     until when it is good
            2. ask its operator; a server of your own: renew its certificate
            """)

    static let upstreamBudgetSpent = Runbook(
        .upstreamBudgetSpent, title: "an upstream has used up its budget",
        text: """
            What was sent by it today or this month, at its price, has reached upstreams[].budget. Days and months are those of UTC;
            the sum is that of the whole cluster and survives restarts.

            Baton sends by the other upstreams of the routes until the next day or month begins; with no other, mail waits.

            What to do
            1. baton upstreams               what was spent where
            2. raise upstreams[].budget on each node, then: baton reload
            """)
}
