internal import Accounts
internal import AdminTypes
internal import Alerts
internal import Backup
internal import Campaigns
internal import Canaries
internal import ClusterHistory
internal import EventAPI
internal import HTTP
internal import Mailboxes
internal import NodeServices
internal import Primitives
internal import QueueControl

/// Binds a handler to each endpoint of the admin API. Those shared with the sending API are in `CampaignRoutes.swift`.
/// `ops/reference` generates the tables of http.md and lists.md in this order.
extension AdminAPI {
    private typealias Routes = [HTTPRoute<AdminAPI>]

    static let routes = RouteTable(Array(routeGroups.joined()))

    private static let routeGroups: [Routes] = [
        clusterRoutes, upstreamRoutes, queueRoutes, historyRoutes, policyRoutes, credentialRoutes, templateRoutes,
        campaignRoutes, eventRoutes, alertRoutes, backupRoutes,
        quarantineRoutes, replicationRoutes,
    ]

    private static let clusterRoutes: Routes = [
        .bind(Endpoints.currentUser) { try $0.currentUser($1) },
        .bindRaw(Endpoints.time) { api, _, _ in await .text(api.services.state.systemTime().rfc3339 + "\n") },
        .bind(Endpoints.status) { await $0.status($1) },
        .bind(Endpoints.nodes) { await NodesAnswer($0.status($1)) },
        .bind(Endpoints.leases) { await LeasesAnswer($0.status($1)) },
        .bind(Endpoints.journals) { await JournalsAnswer($0.status($1)) },
        .bind(Endpoints.clusterEvents) { try await $0.clusterEvents($1, $2) },
        .bind(Endpoints.examination) { await $0.examination($1) },
        .bind(Endpoints.sendingSetup) { try await $0.sendingSetup($1, $2) },
        .bind(Endpoints.listeners) { await $0.listeners($1) },
        .bind(Endpoints.salvagePlan) { await $0.salvagePlan($1) },
        .bind(Endpoints.drainCheck) { try await $0.drainCheck($1.pathParameter, $1) },
        .bind(Endpoints.drainNode) { try await $0.drain($1.pathParameter, $1, $2) },
        .bind(Endpoints.resumeNode) { try await $0.resumeNode($1.pathParameter, $1) },
        .bind(Endpoints.removeNode) { try await $0.advanceNodeRemoval($1.pathParameter, $1, $2) },
        .bind(Endpoints.forgetNode) { try await $0.forgetNode($1.pathParameter, $1, $2) },
        .bind(Endpoints.salvage) { try await $0.salvage($1, $2) },
        .bind(Endpoints.reload) { try await $0.reload($1) },
        .bind(Endpoints.reloadAll) { try await $0.changeConfiguration(.reload, $1, $2) },
        .bind(Endpoints.applyConfiguration) { try await $0.changeConfiguration(.apply, $1, $2) },
        .bind(Endpoints.rollBackConfiguration) { try await $0.changeConfiguration(.rollback, $1, $2) },
        .bind(Endpoints.finalize) { try await $0.finalizeClusterVersion($1, $2) },
        .bind(Endpoints.acceptLoss) { try await $0.acceptLossOfStops($1) },
    ]

    private static let upstreamRoutes: Routes = [
        .bind(Endpoints.upstreams) { await $0.upstreams($1) },
        .bind(Endpoints.explainRoute) { api, _, query in try await api.explainRoute(query) },
        .bind(Endpoints.upstream) { try await $0.upstream($1.pathParameter, $1) },
        .bind(Endpoints.trust) { try await $0.trust($1.pathParameter, $2) },
        .bind(Endpoints.canaries) { try await $0.canaryCommands().list(of: $1.pathParameter) },
        .bind(Endpoints.testUpstream) { try await $0.testUpstream($1, $2) },
        .bind(Endpoints.resetAllTrust) { try await $0.resetTrust(nil, $1) },
        .bind(Endpoints.resetTrust) { try await $0.resetTrust($1.pathParameter, $1) },
        .bind(Endpoints.enableUpstream) { try await $0.enableOrDisableUpstream($1.pathParameter, isOn: true, $1) },
        .bind(Endpoints.disableUpstream) { try await $0.enableOrDisableUpstream($1.pathParameter, isOn: false, $1) },
    ]

    private static let queueRoutes: Routes = [
        .bind(Endpoints.queue) { try await $0.listQueue($1, $2) },
        .bind(Endpoints.queueSummary) { try await $0.summarizeQueue($1, $2) },
        .bind(Endpoints.storedMessages) { try await $0.storedMessages($1, ids: $2[.ids] ?? "") },
        .bind(Endpoints.message) { try await $0.queuedMessage($1.pathParameter, $1) },
        .bindRaw(Endpoints.messageContent) { api, request, _ in try await api.messageContent(request) },
        .bind(Endpoints.storedMessage) { try await $0.storedMessage($1) },
        .bind(Endpoints.announceExport) { try await $0.issueExportTicket($1, $2) },
        .bind(Endpoints.trace) { try await $0.trace($1.pathParameter, $1) },
        .bind(Endpoints.dialogue) { try await $0.queue($1).dialogue($0.resolveMessageID($1.pathParameter, $1).id) },
        .bind(Endpoints.queueAction) { try await $0.performQueueAction($1, $2) },
        .bind(Endpoints.queueActionAlias) { try await $0.performQueueAction($1, $2) },
        .bind(Endpoints.sendTestMessage) { try await $0.sendTestMessage($1, $2) },
        .bind(Endpoints.importMessage) { try await $0.importMessage($1, $2) },
    ]

    private static let quarantineRoutes: Routes = [
        .bind(Endpoints.quarantine) { api, _ in await api.quarantineList() },
        .bind(Endpoints.quarantinedItem) { try await $0.quarantinedItem($1) },
        .bind(Endpoints.releaseQuarantined) { try await $0.releaseFromQuarantine($1) },
        .bind(Endpoints.cancelQuarantined) { try await $0.cancelQuarantined($1) },
    ]

    private static let historyRoutes: Routes = [
        .bind(Endpoints.findMail) { try await $0.findMail($1, $2) },
        .bindRaw(Endpoints.report) { try await $0.report($1, $2) },
        .bind(Endpoints.reportProgress) { $0.subsystems.runningReports.progress(of: $1.pathParameter) },
        .bind(Endpoints.reportPage) { try await $0.reportPage($1, $2) },
        .bind(Endpoints.historyExtent) {
            try await $0.history($1).localExtent(since: $2.time(.since), until: $2.time(.until))
        },
        .bind(Endpoints.audit) { try await $0.auditEntries($1, $2) },
        .bind(Endpoints.erase) { try await $0.erase($1, $2) },
        .bind(Endpoints.erasureProgress) {
            try await $0.history($1).progress(
                ofErasure: $1.pathParameter, $0.subsystems.historyReplicator, $0.subsystems.erasureSweeper)
        },
    ]

    private static let policyRoutes: Routes = [
        .bind(Endpoints.rules) { api, _ in await api.rules() },
        .bind(Endpoints.setRule) { try await $0.setRule($1, $2) },
        .bind(Endpoints.removeRule) { try await $0.removeRule($1, $2) },
        .bind(Endpoints.releaseRule) { try await $0.releaseRule($1, $2) },
        .bind(Endpoints.holdSender) { try await $0.holdSender($1, $2) },
        .bind(Endpoints.releaseSender) { try await $0.endSenderHolds(.release, $1, $2) },
        .bind(Endpoints.cancelSender) { try await $0.endSenderHolds(.cancel, $1, $2) },
        .bind(Endpoints.bans) { api, _ in await api.bans() },
        .bind(Endpoints.liftBans) { try await $0.liftBans($1, $2) },
        .bind(Endpoints.suppressions) { try await $0.listSuppressions($1, $2) },
        .bind(Endpoints.suppression) { try await $0.suppressions($1).find($1.pathParameter) },
        .bind(Endpoints.addSuppressions) { try await $0.suppressions($1).add($2) },
        .bind(Endpoints.suppressedMail) { try await $0.suppressions($1).countQueuedMail($2, reach: $0.queryScope($1)) },
        .bind(Endpoints.removeSuppressions) { try await $0.suppressions($1).remove($2) },
    ]

    private static let credentialRoutes: Routes = [
        .bind(Endpoints.keys) { await $0.credentials($1).keys() },
        .bind(Endpoints.addKey) { try await $0.credentials($1).addKey($2) },
        .bind(Endpoints.rotateKey) { try await $0.credentials($1).rotateKey($2) },
        .bind(Endpoints.removeKey) { try await $0.credentials($1).removeKey($2) },
        .bind(Endpoints.users) { await $0.credentials($1).users() },
        .bind(Endpoints.addUser) { try await $0.credentials($1).addUser($2) },
        .bind(Endpoints.rotateUser) { try await $0.credentials($1).rotateUser($2) },
        .bind(Endpoints.removeUser) { try await $0.credentials($1).removeUser($2) },
        .bind(Endpoints.domains) { await $0.credentials($1).domains(checkedBy: $0.subsystems.domains) },
        .bind(Endpoints.checkDomain) { try await $0.checkDomain($1) },
        .bind(Endpoints.addDomain) { try await $0.credentials($1).addDomain($2) },
        .bind(Endpoints.rotateDomain) { try await $0.credentials($1).rotateDomain($1.pathParameter, $2) },
        .bind(Endpoints.activateDomain) { try await $0.credentials($1).activateDomain($1.pathParameter) },
        .bind(Endpoints.removeDomain) { try await $0.credentials($1).removeDomain($1.pathParameter) },
    ]

    private static let templateRoutes: Routes = [
        .bind(Endpoints.templates) { try await $0.templates($1).all() },
        .bind(Endpoints.template) {
            try await $0.templates($1).find($1.pathParameter, version: $2[.version], key: $2[.key])
        },
        .bind(Endpoints.addTemplate) { try await $0.templates($1).add($2) },
        .bind(Endpoints.previewTemplate) { try await $0.templates($1).preview($2) },
        .bind(Endpoints.removeTemplate) { try await $0.templates($1).remove($1.pathParameter, key: $2.key) },
    ]

    private static let eventRoutes: Routes = [
        .bind(Endpoints.webhooks) { try await $0.webhooks($1).all() },
        .bind(Endpoints.webhookRequests) {
            try await $0.webhooks($1).recentRequests($1.pathParameter, reach: $0.queryScope($1))
        },
        .bind(Endpoints.addWebhook) { try await $0.webhooks($1).add($2) },
        .bind(Endpoints.removeWebhook) { try await $0.webhooks($1).remove($1.pathParameter) },
        .bind(Endpoints.testWebhook) { try await $0.webhooks($1).sendTestEvent($1.pathParameter, $2) },
        .bind(Endpoints.replayWebhook) { try await $0.webhooks($1).replay($1.pathParameter, $2) },
        .bind(Endpoints.unsubscribes) {
            try await $0.unsubscribes($1).page(
                user: $2[.user], list: $2[.list], match: $2[.match] ?? "",
                after: $2[.after], limit: $1.limit(otherwise: 100))
        },
        .bind(Endpoints.addUnsubscribes) { try await $0.unsubscribes($1).addOrRemove($2, isAdding: true) },
        .bind(Endpoints.removeUnsubscribes) { try await $0.unsubscribes($1).addOrRemove($2, isAdding: false) },
        .bind(Endpoints.rotateTrackingKey) { try await $0.unsubscribes($1).rotateTrackingKey() },
    ]

    private static let alertRoutes: Routes = [
        .bind(Endpoints.alerts) { await $0.alerts($1).listChannels() },
        .bind(Endpoints.addAlert) { try await $0.alerts($1).add($2) },
        .bind(Endpoints.testAlert) { try await $0.alerts($1).sendTestAlert($1.pathParameter) },
        .bind(Endpoints.removeAlert) { try await $0.alerts($1).remove($1.pathParameter) },
        .bind(Endpoints.alertLedgers) { api, _ in api.subsystems.alerts.ledgers },
    ]

    private static let backupRoutes: Routes = [
        .bind(Endpoints.beginBackup) { try await $0.beginBackup($1, $2) },
        .bindRaw(Endpoints.backupPart) { try await $0.backupPage($1, $2) },
        .bind(Endpoints.beginRestore) { try await $0.backups($1).beginRestore($2) },
        .bind(Endpoints.restorePart) { try await $0.backups($1).restore($2) },
        .bind(Endpoints.finishRestore) {
            let answer = try await $0.backups($1).finishRestore(of: $2.manifest, $0.subsystems.historyReplicator)
            try await $0.subsystems.bounceWatcher?.rewind()
            return answer
        },
    ]

    private static let replicationRoutes: Routes = [
        .bindRaw(Endpoints.compareHistory) { api, _, _ in
            api.subsystems.historyReplicator.invalidateComparisons()
            return .text("")
        },
        .bind(Endpoints.configurationRevision) { api, _ in try await api.configurationFiles().state },
        .bind(Endpoints.configurationOffer) { api, _ in try await api.configurationFiles().offeredSnapshotsByDigest },
        .bind(Endpoints.configurationStep) { try await $0.performConfigurationStep($2) },
        .bind(Endpoints.storeAudit) { try await $0.services.storeAudit($2, []) },
        .bind(Endpoints.storeAuditedMessages) { try await $0.services.storeAudit([], [$2]) },
        .bind(Endpoints.historyOverview) { api, _ in
            try await api.services.requireHistory().overview().unwrapHistoryRead()
        },
        .bind(Endpoints.committedOffsets) { api, _ in
            await api.services.journalMaintenance.committedOffsets(ownedOnly: false)
        },
        .bind(Endpoints.historySegments) { api, _, query in try await api.services.exportSegments(query) },
        .bind(Endpoints.historyTotals) { api, _, query in try await api.services.exportTotals(query) },
        .bind(Endpoints.historyRows) { api, _, query in try await api.services.exportRows(query) },
        .bindRaw(Endpoints.compactJournals) { api, _, _ in
            await api.services.journalMaintenance.compactOwnedJournals()
            return .text("")
        },
        .bind(Endpoints.feedSlice) { api, _, query in try await api.services.feedSlice(query) },
        .bind(Endpoints.queuedMailOfKey) { api, _, query in await api.services.localQueuedMail(query) },
    ]
}
