internal import HTTP
internal import Primitives

/// Every route of the admin API with its role, audit action and dry-run support (`http.md`).
extension AdminAPI {
    private typealias Routes = [HTTPRoute<AdminAPI>]

    static let routes = RouteTable(
        prefix: "/api/v1/",
        cluster + upstreams + queue + history + policy + credentials + templates + lists + broadcasts + events
            + backup + replication
    )

    private static let cluster: Routes = [
        .get("me", .read) { try $0.currentUser($1) },
        .get("time", .read, response: { api, _ in await .text(api.services.state.time().rfc3339 + "\n") }),
        .get("status", .read) { await $0.status($1) },
        .get("nodes", .read) { await NodesAnswer($0.status($1)) },
        .get("leases", .read) { await LeasesAnswer($0.status($1)) },
        .get("journals", .read) { await JournalsAnswer($0.status($1)) },
        .get("events", .read) { try await $0.events($1) },
        .get("examination", .read) { await $0.examination($1) },
        .get("sending", .read) { try await $0.sending($1) },
        .get("salvage", .read) { await $0.salvagePlan($1) },
        .get("nodes/{name}/drain", .read) { try await $0.drainCheck($1.parameter, $1) },
        .post("nodes/{name}/drain", .operate, audit: "drain") { try await $0.drain($1.parameter, $1) },
        .post("nodes/{name}/resume", .operate, audit: "resume") { try await $0.resume($1.parameter, $1) },
        .post("nodes/{name}/forget", .administer, audit: "node forget") { try await $0.forget($1.parameter, $1) },
        .post("salvage", .administer, audit: "journal salvage") { try await $0.salvage($1) },
        .post("reload", .administer, audit: "reload") { try await $0.reload($1) },
        .post("cluster/finalize", .administer, audit: "cluster finalize") { try await $0.finalize($1) },
    ]

    private static let upstreams: Routes = [
        .get("upstreams", .read) { await $0.upstreams($1) },
        .get("upstreams/explain", .read) { try await $0.explain($1) },
        .get("upstreams/{name}", .read) { try await $0.upstream($1.parameter, $1) },
        .get("upstreams/{name}/trust", .read) { try await $0.trust($1.parameter, $1) },
        .post("upstreams/reset", .operate, audit: "upstreams reset") { try await $0.resetTrust(nil, $1) },
        .post("upstreams/{name}/reset", .operate, audit: "upstreams reset") {
            try await $0.resetTrust($1.parameter, $1)
        },
        .post("upstreams/{name}/enable", .operate, audit: "upstreams enable") {
            try await $0.switchUpstream($1.parameter, isOn: true, $1)
        },
        .post("upstreams/{name}/disable", .operate, audit: "upstreams disable") {
            try await $0.switchUpstream($1.parameter, isOn: false, $1)
        },
    ]

    private static let queue: Routes = [
        .get("queue", .read) { try await $0.list($1) },
        .get("queue/summary", .read) { try await $0.summary($1) },
        .get("queue/{id}", .read) { try await $0.queries($1).message($1.parameter) },
        // The role `read` gives no access to the content of mail.
        .get("queue/{id}/raw", .operate, response: { try await $0.raw($1.parameter, $1) }),
        .get("trace/{id}", .read) { try await $0.trace($1.parameter, $1) },
        .get("trace/{id}/dialogue", .read) { try await $0.dialogue($1.parameter, $1) },
        .post("queue/actions", .operate, audit: "queue", dryRun: .supported) { try await $0.act($1) },
        .post("queue/exact-actions", .operate, audit: "queue", dryRun: .supported) { try await $0.act($1) },
        .post("queue/import", .administer, audit: "journal import") { try await $0.importMessage($1) },
    ]

    private static let history: Routes = [
        .get("mail", .read) { try await $0.findMail($1) },
        .get("report", .read) { try await $0.report($1) },
        .get("history", .read) { try await $0.historyHere($1) },
        .get("audit", .read) { try await $0.auditEntries($1) },
        .post("mail/erase", .administer, audit: "erase") { try await $0.eraseMail($1) },
        .get("mail/erasures/{id}", .read) { try await $0.erasureProgress($1) },
    ]

    private static let policy: Routes = [
        .get("rules", .read) { api, _ in await api.rules() },
        .post("rules", .operate, audit: "queue") { try await $0.setRule($1) },
        .post("rules/remove", .operate, audit: "queue resume") { try await $0.removeRule($1) },
        .get("bans", .read) { api, _ in await api.bans() },
        .post("bans/lift", .operate, audit: "bans lift") { try await $0.liftBans($1) },
        .get("suppressions", .read) { try await $0.suppressions($1) },
        .get("suppressions/{address}", .read) { try await $0.suppression($1.parameter) },
        .post("suppressions", .operate, audit: "suppressions add", dryRun: .supported) {
            try await $0.addSuppressions($1)
        },
        .post("suppressions/remove", .operate, audit: "suppressions remove", dryRun: .supported) {
            try await $0.removeSuppressions($1)
        },
    ]

    private static let credentials: Routes = [
        .get("keys", .read) { api, _ in await api.keys() },
        .post("keys", .administer, audit: "key add") { try await $0.addKey($1) },
        .post("keys/remove", .administer, audit: "key remove") { try await $0.removeKey($1) },
        .get("users", .read) { api, _ in await api.users() },
        .post("users", .administer, audit: "user add") { try await $0.addUser($1) },
        .post("users/remove", .administer, audit: "user remove") { try await $0.removeUser($1) },
        .get("domains", .read) { api, _ in await api.domains() },
        .post("domains", .administer, audit: "domain add") { try await $0.addDomain($1) },
        .post("domains/{name}/rotate", .administer, audit: "domain rotate") { try await $0.rotateDomain($1) },
        .post("domains/{name}/activate", .administer, audit: "domain activate") { try await $0.activateDomain($1) },
        .post("domains/{name}/remove", .administer, audit: "domain remove") { try await $0.removeDomain($1) },
    ]

    private static let templates: Routes = [
        .get("templates", .read) { api, _ in try await api.templates() },
        .get("templates/{name}", .read) { try await $0.template($1) },
        .post("templates", .operate, audit: "template add") { try await $0.addTemplate($1) },
        .post("templates/preview", .operate, audit: "template preview") { try await $0.previewTemplate($1) },
        .post("templates/{name}/remove", .operate, audit: "template remove") { try await $0.removeTemplate($1) },
    ]

    private static let lists: Routes = [
        .get("lists", .read) { try await $0.lists($1) },
        .get("lists/{name}", .read) { try await $0.contactList($1) },
        // The role `read` gives no access to the attributes of contacts.
        .get("lists/{name}/contacts", .operate) { try await $0.contacts($1) },
        .get("lists/{name}/preview", .operate) { try await $0.previewSegment($1) },
        .post("lists/{name}/remove", .operate, audit: "list delete") { try await $0.removeList($1) },
        .post("lists/{name}/contacts", .operate, audit: "list add", dryRun: .checkedByHandler) {
            try await $0.addContacts($1)
        },
        .post("lists/{name}/contacts/remove", .operate, audit: "list remove", dryRun: .checkedByHandler) {
            try await $0.removeContacts($1)
        },
        .post("lists/{name}/segments", .operate, audit: "segment add") { try await $0.addSegment($1) },
        .post("lists/{name}/segments/remove", .operate, audit: "segment remove") { try await $0.removeSegment($1) },
    ]

    private static let broadcasts: Routes = [
        .get("broadcasts", .read) { try await $0.broadcasts($1) },
        .get("broadcasts/{id}", .read) { try await $0.broadcast($1) },
        .get("broadcasts/{id}/report", .read) { try await $0.broadcastReport($1) },
        .post("broadcasts", .operate, audit: "broadcast send", dryRun: .supported) { try await $0.startBroadcast($1) },
        .post("broadcasts/test", .operate, audit: "broadcast test") { try await $0.testBroadcast($1) },
        .post("broadcasts/{id}/pause", .operate, audit: "broadcast pause") {
            try await $0.pauseBroadcast($1, isPaused: true)
        },
        .post("broadcasts/{id}/resume", .operate, audit: "broadcast resume") {
            try await $0.pauseBroadcast($1, isPaused: false)
        },
        .post("broadcasts/{id}/cancel", .operate, audit: "broadcast cancel") { try await $0.cancelBroadcast($1) },
    ]

    private static let events: Routes = [
        .get("webhooks", .read) { api, _ in try await api.webhooks() },
        .post("webhooks", .administer, audit: "webhook add") { try await $0.addWebhook($1) },
        .post("webhooks/{name}/remove", .administer, audit: "webhook remove") { try await $0.removeWebhook($1) },
        .post("webhooks/{name}/test", .operate, audit: "webhook test") { try await $0.testWebhook($1) },
        .post("webhooks/{name}/replay", .operate, audit: "webhook replay") { try await $0.replayWebhook($1) },
        .get("unsubscribes", .read) { try await $0.unsubscribes($1) },
        .post("unsubscribes", .operate, audit: "unsubscribes add", dryRun: .supported) {
            try await $0.changeUnsubscribes($1, isAdding: true)
        },
        .post("unsubscribes/remove", .operate, audit: "unsubscribes remove", dryRun: .supported) {
            try await $0.changeUnsubscribes($1, isAdding: false)
        },
        .post("tracking/rotate", .administer, audit: "tracking rotate") { try await $0.rotateTrackingKey($1) },
    ]

    private static let backup: Routes = [
        .post("backup", .administer, audit: "backup") { try await $0.beginBackup($1) },
        .get("backup/{part}", .administer, response: { try await $0.backupPage($1) }),
        .post("restore", .administer, audit: "restore", dryRun: .supported) { try await $0.beginRestore($1) },
        .post("restore/parts", .administer, audit: "restore") { try await $0.restorePart($1) },
        .post("restore/finish", .administer, audit: "restore") { try await $0.finishRestore($1) },
    ]

    private static let replication: Routes = [
        .peer("POST", "history/compare") { api, _ in api.services.compareHistory() },
        .peer("POST", "audit") { try await $0.storeAudit($1) },
        .peer("GET", "audit/messages") { try await $0.auditedMessages($1) },
        .peer("POST", "audit/messages") { try await $0.storeAuditedMessages($1) },
        .peer("GET", "history/{part}") { try await $0.services.exportHistory($1) },
        .peer("POST", "history/compact") { api, _ in await api.services.compactForPeer() },
        .peer("GET", "requests") { try await $0.services.listRequests($1) },
        .peer("GET", "requests/{name}") { await $0.services.findEntryHere($1) },
        .peer("POST", "requests") { try await $0.services.storeRequests($1) },
        .peer("GET", "key-mail") { .json(await $0.services.queuedMailHere($1)) },
        .peer("POST", "feedback") { try await $0.services.answerFeedback($1) },
    ]
}
