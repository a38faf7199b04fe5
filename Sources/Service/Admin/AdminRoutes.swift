internal import AdminTypes
internal import HTTP
internal import Primitives

/// The routes of the admin API with their roles, audit actions and dry-run support. Routes shared with the sending API
/// are in `CampaignRoutes.swift`. `ops/reference` generates the route tables of http.md and lists.md from both files.
extension AdminAPI {
    private typealias Routes = [HTTPRoute<AdminAPI>]

    static let routes = RouteTable(
        prefix: "/api/v1/",
        cluster + upstreams + queue + history + policy + credentials + templates + campaignRoutes + events
            + alerts + backup + quarantine + replication
    )

    private static let queueFilters =
        "to, from, user, client, provider, messageId, upstream, state, olderThan, uncertain"
    private static let actionKeys = "verb, ids[], filter{}, all, reason, upstream, now"
    private static let senderKeys = "user, client, to, broadcast, list, tag, content, traffic, reason"

    private static let cluster: Routes = [
        .get("me", .read, "the token's user and role") { try $0.currentUser($1) },
        .get(
            "time", .read, "the node's system clock, as text",
            response: { api, _ in await .text(api.services.state.systemTime().rfc3339 + "\n") }),
        .get("status", .read, "baton status") { await $0.status($1) },
        .get("nodes", .read, "baton nodes") { await NodesAnswer($0.status($1)) },
        .get("leases", .read, "baton leases") { await LeasesAnswer($0.status($1)) },
        .get("journals", .read, "baton journals") { await JournalsAnswer($0.status($1)) },
        .get("events", .read, "baton events", takes: "after, limit") { try await $0.events($1) },
        .get("examination", .read, "baton doctor") { await $0.examination($1) },
        .get("sending", .read, "each node's source addresses and DKIM keys, for `domain check`", takes: "domain") {
            try await $0.sending($1)
        },
        .get("salvage", .read, "baton journal salvage") { await $0.salvagePlan($1) },
        .get("nodes/{name}/drain", .read, "baton drain --check") { try await $0.drainCheck($1.parameter, $1) },
        .post("nodes/{name}/drain", .operate, audit: "drain", takes: "reason, timeout") {
            try await $0.drain($1.parameter, $1)
        },
        .post("nodes/{name}/resume", .operate, audit: "resume", takes: "reason") {
            try await $0.resume($1.parameter, $1)
        },
        .post(
            "nodes/{name}/remove", .administer, "one step of `node remove`; repeat it until `done`",
            audit: "node remove", takes: "with[], reason"
        ) { try await $0.remove($1.parameter, $1) },
        .post("nodes/{name}/forget", .administer, audit: "node forget", takes: "acceptLoss, reason") {
            try await $0.forget($1.parameter, $1)
        },
        .post(
            "salvage", .administer, "baton journal salvage --accept-loss", audit: "journal salvage",
            takes: "lost[{node, disk}]"
        ) { try await $0.salvage($1) },
        .post("reload", .administer, audit: "reload") { try await $0.reload($1) },
        .post("config/reload", .administer, "baton reload --all", audit: "reload", dryRun: .supported) {
            try await $0.changeConfiguration(.reload, $1)
        },
        .post("config/apply", .administer, audit: "config apply", dryRun: .supported, takes: "text, files{}, reason") {
            try await $0.changeConfiguration(.apply, $1)
        },
        .post("config/rollback", .administer, audit: "config rollback", dryRun: .supported, takes: "reason") {
            try await $0.changeConfiguration(.rollback, $1)
        },
        .post("cluster/finalize", .administer, audit: "cluster finalize", takes: "version") {
            try await $0.finalize($1)
        },
    ]

    private static let upstreams: Routes = [
        .get("upstreams", .read, "baton upstreams list") { await $0.upstreams($1) },
        .get("upstreams/explain", .read, "baton upstreams explain", takes: "to, from, user, client, size, header") {
            try await $0.explain($1)
        },
        .get("upstreams/{name}", .read, "baton upstreams show") { try await $0.upstream($1.parameter, $1) },
        .get("upstreams/{name}/trust", .read, "baton upstreams show --at", takes: "at") {
            try await $0.trust($1.parameter, $1)
        },
        .post("upstreams/reset", .operate, "baton upstreams reset --all", audit: "upstreams reset", takes: "reason") {
            try await $0.resetTrust(nil, $1)
        },
        .post("upstreams/{name}/reset", .operate, audit: "upstreams reset", takes: "reason") {
            try await $0.resetTrust($1.parameter, $1)
        },
        .post("upstreams/{name}/enable", .operate, audit: "upstreams enable", takes: "reason") {
            try await $0.switchUpstream($1.parameter, isOn: true, $1)
        },
        .post("upstreams/{name}/disable", .operate, audit: "upstreams disable", takes: "reason") {
            try await $0.switchUpstream($1.parameter, isOn: false, $1)
        },
    ]

    private static let queue: Routes = [
        .get("queue", .read, "baton queue list", takes: "\(queueFilters), limit, after") { try await $0.list($1) },
        .get("queue/summary", .read, "baton queue summary", takes: "by, \(queueFilters)") {
            try await $0.queue($1).summary(.init(query: $1.query), by: $1.value("by") ?? "to")
        },
        .get("queue/{id}", .read, "baton queue show") { try await $0.queue($1).message($1.parameter) },
        // Requires the role `operate`, because the role `read` must not see the content of mail.
        .get(
            "queue/{id}/raw", .operate, "baton queue show --raw",
            response: {
                HTTPResponse(contentType: "message/rfc822", body: try await $0.queue($1).content($1.parameter))
            }),
        .get("queue/{id}/stored", .operate, "a message's options, list, tags and labels, for `queue export`") {
            try await $0.services.storedMessage($1.parameter, isLocal: $0.isLocal($1))
        },
        .get("trace/{id}", .read, "baton trace") { try await $0.trace($1.parameter, $1) },
        .get("trace/{id}/dialogue", .read, "baton trace --dialogue") {
            try await $0.queue($1).dialogue($0.identify($1.parameter, $1).id)
        },
        .post("queue/actions", .operate, "the queue actions", audit: "queue", dryRun: .supported, takes: actionKeys) {
            try await $0.act($1)
        },
        .post(
            "queue/exact-actions", .operate, "an alias of `queue/actions`", audit: "queue", dryRun: .supported,
            takes: actionKeys
        ) { try await $0.act($1) },
        .post(
            "queue/import", .administer, audit: "journal import",
            takes: "id, sender, recipients[], user, content, hold, stored{}"
        ) { try await $0.importMessage($1) },
    ]

    private static let quarantine: Routes = [
        .get("quarantine", .read, "baton quarantine list") { api, _ in await api.quarantineList() },
        .get("quarantine/{id}", .read, "baton quarantine show") { try await $0.quarantinedItem($1) },
        .post("quarantine/{id}/release", .operate, audit: "quarantine release") {
            try await $0.releaseFromQuarantine($1)
        },
        .post("quarantine/{id}/cancel", .operate, audit: "quarantine cancel") { try await $0.cancelQuarantined($1) },
    ]

    private static let history: Routes = [
        .get(
            "mail", .read, "baton find",
            takes: "to, from, subject, messageId, queueId, user, upstream, state, reply, complained, late, "
                + "uncertain, since, until, id, limit"
        ) { try await $0.findWithRefusals($1) },
        .get("report", .read, "baton report", takes: "by, since, until, provider, upstream, user, tag, compare, fill") {
            try await $0.reportWithRefusals($1)
        },
        .get("history", .read, "the start date and disk usage of this node's message history") {
            try await $0.history($1).extentHere(since: $1.time("since"), until: $1.time("until"))
        },
        .get("audit", .read, "baton audit", takes: "since, by, text, before, limit") { try await $0.auditEntries($1) },
        .post("mail/erase", .administer, audit: "erase", takes: "address, reason") { try await $0.erase($1) },
        .get("mail/erasures/{id}", .read, "baton erase --wait") {
            try await $0.history($1).progress(ofErasure: $1.parameter, $0.features.replicator, $0.features.sweeper)
        },
    ]

    private static let policy: Routes = [
        .get("rules", .read, "baton queue suspend --list") { api, _ in await api.rules() },
        .post(
            "rules", .operate, "baton queue suspend", audit: "queue",
            takes: "mail, value, action, provider, upstream, until, reason"
        ) { try await $0.setRule($1) },
        .post("rules/remove", .operate, audit: "queue resume", takes: "mail, value, action, provider") {
            try await $0.removeRule($1)
        },
        .post("reputation/hold", .operate, audit: "reputation hold", takes: senderKeys) { try await $0.holdSender($1) },
        .post("reputation/release", .operate, audit: "reputation release", dryRun: .supported, takes: senderKeys) {
            try await $0.endSenderHolds(.release, $1)
        },
        .post("reputation/cancel", .operate, audit: "reputation cancel", dryRun: .supported, takes: senderKeys) {
            try await $0.endSenderHolds(.cancel, $1)
        },
        .get("bans", .read, "baton bans") { api, _ in await api.bans() },
        .post("bans/lift", .operate, audit: "bans lift", takes: "addresses[]") { try await $0.liftBans($1) },
        .get("suppressions", .read, "baton suppressions list", takes: "match, cause, olderThan, after, limit, count") {
            try await $0.listSuppressions($1)
        },
        .get("suppressions/{address}", .read, "baton suppressions list ADDRESS") {
            try await $0.suppressions($1).find($1.parameter)
        },
        .post(
            "suppressions", .operate, audit: "suppressions add", dryRun: .supported,
            takes: "suppressions[{address, reason, cause, until, upstream, at}], reason, until"
        ) {
            try await $0.suppressions($1).add($1.suppressions())
        },
        .post(
            "suppressions/remove", .operate, audit: "suppressions remove", dryRun: .supported,
            takes: "suppressions[{address}]"
        ) {
            try await $0.suppressions($1).remove($1.suppressions())
        },
    ]

    private static let credentialKeys =
        "name, senders[], messagesPerHour, recipientsPerHour, priority, tracking, networks[], expires, replace"

    private static let credentials: Routes = [
        .get("keys", .read, "baton key list") { await $0.credentials($1).keys() },
        .post(
            "keys", .administer, audit: "key add", needsMajority: true,
            takes: "\(credentialKeys), smtp, bounceMail, key, ses, accessKeyId"
        ) { try await $0.credentials($1).addKey($1.credential()) },
        .post(
            "keys/rotate", .administer, audit: "key rotate", needsMajority: true,
            takes: "name, keep, finish, expires, key, ses, accessKeyId"
        ) {
            try await $0.credentials($1).rotateKey($1.credential())
        },
        .post("keys/remove", .administer, audit: "key remove", takes: "name, hold") {
            try await $0.credentials($1).removeKey($1.credential())
        },
        .get("users", .read, "baton user list") { await $0.credentials($1).users() },
        .post(
            "users", .administer, audit: "user add", needsMajority: true,
            takes: "\(credentialKeys), maximumMessageSize, providerHeaders, password, newPassword"
        ) { try await $0.credentials($1).addUser($1.credential()) },
        .post(
            "users/rotate", .administer, audit: "user rotate", needsMajority: true,
            takes: "name, keep, finish, expires, password"
        ) {
            try await $0.credentials($1).rotateUser($1.credential())
        },
        .post("users/remove", .administer, audit: "user remove", takes: "name, hold") {
            try await $0.credentials($1).removeUser($1.credential())
        },
        .get("domains", .read, "baton domain list") {
            await $0.credentials($1).domains(checkedBy: $0.features.domains)
        },
        .post(
            "domains", .administer, audit: "domain add", needsMajority: true, takes: "name, subdomains, selector, key"
        ) {
            try await $0.credentials($1).addDomain($1.domain())
        },
        .post(
            "domains/{name}/rotate", .administer, audit: "domain rotate", needsMajority: true,
            takes: "subdomains, selector, key"
        ) {
            try await $0.credentials($1).rotateDomain($1.parameter, $1.domain())
        },
        .post("domains/{name}/activate", .administer, audit: "domain activate", needsMajority: true) {
            try await $0.credentials($1).activateDomain($1.parameter)
        },
        .post("domains/{name}/remove", .administer, audit: "domain remove") {
            try await $0.credentials($1).removeDomain($1.parameter)
        },
    ]

    private static let templates: Routes = [
        .get("templates", .read, "baton template list") { try await $0.templates($1).all() },
        .get("templates/{name}", .read, "baton template show", takes: "key, version") {
            try await $0.templates($1).find($1.parameter, version: $1.value("version"), key: $1.value("key"))
        },
        .post(
            "templates", .operate, audit: "template add",
            takes: "name, key, ids[], tag, keep[], content{dialect, subject, text, html, layout, defaults}"
        ) { try await $0.templates($1).add($1.template()) },
        .post("templates/preview", .operate, audit: "template preview", takes: "name, key, version, content{}, data") {
            try await $0.templates($1).preview($1.template())
        },
        .post("templates/{name}/remove", .operate, audit: "template remove", takes: "key") {
            try await $0.templates($1).remove($1.parameter, key: $1.template().key)
        },
    ]

    private static let events: Routes = [
        .get("webhooks", .read, "baton webhook list") { try await $0.webhooks($1).all() },
        .post(
            "webhooks", .administer, audit: "webhook add", needsMajority: true,
            takes: "name, url, format, users[], events[], batch, allowPrivate, replace, newSecret, secret"
        ) {
            try await $0.webhooks($1).add($1.json(like: #"{"name": "shop", "url": "https://shop.example.com/events"}"#))
        },
        .post("webhooks/{name}/remove", .administer, audit: "webhook remove") {
            _ = try $1.webhookAction()
            return try await $0.webhooks($1).remove($1.parameter)
        },
        .post("webhooks/{name}/test", .operate, audit: "webhook test", takes: "event") {
            try await $0.webhooks($1).test($1.parameter, $1.webhookAction())
        },
        .post("webhooks/{name}/replay", .operate, audit: "webhook replay", takes: "since, until") {
            try await $0.webhooks($1).replay($1.parameter, $1.webhookAction())
        },
        .get("unsubscribes", .read, "baton unsubscribes list", takes: "user, list, match, after, limit") {
            try await $0.unsubscribes($1).page(
                user: $1.value("user"), list: $1.value("list"), match: $1.value("match") ?? "",
                after: $1.value("after"), limit: $1.limit(otherwise: 100))
        },
        .post(
            "unsubscribes", .operate, audit: "unsubscribes add", dryRun: .supported,
            takes: "unsubscribes[{address, user, list, at, origin}]"
        ) {
            try await $0.unsubscribes($1).change($1.unsubscribes(), isAdding: true)
        },
        .post(
            "unsubscribes/remove", .operate, audit: "unsubscribes remove", dryRun: .supported,
            takes: "unsubscribes[{address, user, list}]"
        ) {
            try await $0.unsubscribes($1).change($1.unsubscribes(), isAdding: false)
        },
        .post("tracking/rotate", .administer, audit: "tracking rotate", needsMajority: true) {
            try await $0.unsubscribes($1).rotateTrackingKey()
        },
    ]

    private static let alerts: Routes = [
        .get("alerts", .read, "baton alert list") { await $0.alerts($1).all() },
        .post(
            "alerts", .administer, audit: "alert add", needsMajority: true,
            takes: "name, url, format, allowPrivate, to[], from, severity"
        ) {
            try await $0.alerts($1).add($1)
        },
        .post("alerts/{name}/test", .operate, audit: "alert test") { try await $0.alerts($1).test($1.parameter) },
        .post("alerts/{name}/remove", .administer, audit: "alert remove") {
            try await $0.alerts($1).remove($1.parameter)
        },
        .peer("GET", "alerts/ledgers") { api, _ in api.features.alerts.ledgers },
    ]

    private static let backup: Routes = [
        .post(
            "backup", .administer, "the start of `backup`: checks that all data is reachable, and returns `manifest`",
            audit: "backup", takes: "queue, allowIncomplete, reason"
        ) { try await $0.backups($1).beginBackup($1.json(like: #"{"queue": true}"#)) },
        .get(
            "backup/{part}", .administer, "one page of a node's data; also takes a position in the part", takes: "node",
            response: { try await $0.backups($1).page($1) }),
        .post(
            "restore", .administer, "the start of `restore`", audit: "restore", dryRun: .supported,
            takes: "manifest, merge, reason"
        ) { try await $0.backups($1).beginRestore($1.restore()) },
        .post(
            "restore/parts", .administer, "one part of a backup file; not audited", audit: "restore",
            takes: "backup, kind, day, lacksRows, body, messages[]"
        ) { try await $0.backups($1).restore($1.json(like: #"{"backup": ID, "kind": "store", "body": BASE64}"#)) },
        .post("restore/finish", .administer, "the end of `restore`", audit: "restore", takes: "manifest, merge, reason")
        { try await $0.backups($1).finishRestore(of: $1.restore().manifest, $0.features.replicator) },
    ]

    private static let replication: Routes = [
        .peer("POST", "history/compare") { api, _ in
            api.features.replicator.noteRestore()
            return .text("")
        },
        .peer("GET", "config/revision") { api, _ in .json(try await api.configurationFiles().revision) },
        .peer("GET", "config/offer") { api, _ in .json(try await api.configurationFiles().offered) },
        .peer("POST", "config/step") { .json(try await $0.performConfigurationStep($1)) },
        .peer("POST", "audit") { try await $0.storeAudit($1) },
        .peer("GET", "audit/messages") { try await $0.auditedMessages($1) },
        .peer("POST", "audit/messages") { try await $0.storeAuditedMessages($1) },
        .peer("GET", "history/{part}") { try await $0.services.exportHistory($1) },
        .peer("POST", "history/compact") { api, _ in
            await api.services.relay.compactOwnedJournals()
            return .text("")
        },
        .peer("GET", "requests") { try await $0.features.sending.listRequests($1) },
        .peer("GET", "requests/{name}") { await $0.features.sending.findEntryHere($1) },
        .peer("POST", "requests") { try await $0.features.sending.storeRequests($1) },
        .peer("GET", "events/log") { try await $0.services.feedSlice($1) },
        .peer("GET", "key-mail") { .json(await $0.services.queuedMailHere($1)) },
        .peer("POST", "feedback") { try await $0.services.answerFeedback($1) },
    ]
}
