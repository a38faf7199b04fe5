internal import ClusterHistory
internal import MailHistory
internal import Cluster
internal import FoundationEssentials
package import HTTP
internal import Node
package import NodeServices
internal import Platform
internal import Primitives
internal import SQLiteDatabase

/// The node's side of `baton backup`. The command reads bounded pages, so a node keeps no state and needs no disk space.
package struct BackupService: Service {
    package let services: NodeServices
    package let caller: Caller

    package init(_ services: NodeServices, for caller: Caller) { (self.services, self.caller) = (services, caller) }

    package func beginBackup(_ asked: BackupRequest) async throws(ServiceError) -> BeginBackupAnswer {
        let now = await services.state.time()
        let survey = try await BackupPreflight(services)
        guard survey.incompletenessReasons.isEmpty || asked.allowIncomplete == true else {
            throw ServiceError(BackupManifest.incompleteBackupMessage(of: survey.incompletenessReasons), .unavailable)
        }
        let id = ULID(high: UInt64(max(0, now.milliseconds)) << 16, low: randomBits())
        var manifest = BackupManifest(
            id: id.description, cluster: await services.state.processFacts().cluster, created: now.rfc3339,
            nodes: survey.overviews.keys.sorted(), gaps: survey.incompletenessReasons)
        manifest.contents.suppressions = survey.overviews.values.map(\.store.suppressions).max() ?? 0
        await audit(.init(manifest.id + (asked.queue == true ? ", with the queue" : "")))
        return BeginBackupAnswer(manifest: manifest, queueEnd: survey.overviews.values.map(\.nextMessageId).max() ?? "")
    }

    /// Returns a page of this node's data, or forwards the request to the node that the parameter `node` names.
    package func page(_ part: String, _ query: Query<BackupParameter>) async throws -> HTTPResponse {
        let me = await services.state.processFacts().name
        guard let node = query[.node], node != me else { return try await services.backupPage(part, query) }
        guard await services.otherNodes().map(\.name).contains(node) else {
            throw ServiceError("no node is named \(node); see baton nodes", .notFound)
        }
        var query = query
        query[.node] = nil
        let forwarded = Endpoints.backupPart[part].query(query).request()
        guard let response = await services.askPeer(node, forwarded, timeout: PeerTimeout.command) else {
            throw ServiceError("\(node) did not respond; see baton status", .unavailable)
        }
        return response
    }
}

extension BackupManifest {
    static let lostStopsGapSuffix = " lacks its opt-outs or rules"

    /// Whether the backup was taken after a loss of opt-outs or rules, so that it cannot bring them back.
    var lacksStops: Bool { gaps.contains { $0.hasSuffix(BackupManifest.lostStopsGapSuffix) } }

    package static func incompleteBackupMessage(of gaps: [String]) -> String {
        "the backup could be incomplete: \(gaps.joined(separator: "; ")). See baton status, or add --allow-incomplete"
    }
}

/// Binds a backup's source to the function that reads its pages.
private struct PageReader {
    let part: String
    let read: @Sendable () async throws -> HTTPResponse

    init<Page>(_ source: BackupSource<Page>, _ page: @escaping @Sendable () async throws -> Page) {
        part = source.name
        read = { .json(try await page()) }
    }
}

extension NodeServices {
    private static let recordsPerPage = 2000
    private static let idsPerPage = 5000
    private static let messagesPerPage = 100
    private static let auditedListsPerPage = 20
    /// The most bytes of message content in one page. A larger message gets a page of its own.
    private static let contentBytesPerPage: UInt64 = 1 << 20

    fileprivate func backupPage(_ part: String, _ query: Query<BackupParameter>) async throws -> HTTPResponse {
        let after = query[.after] ?? ""
        let historyQuery = Query<HistoryPageParameter>(items: query.items)
        let readers = [
            PageReader(BackupSources.overview) { try await backupOverview() },
            PageReader(BackupSources.days) { try await currentHistoryDays() },
            PageReader(BackupSources.records) { try await recordPage(after: after) },
            PageReader(BackupSources.store) { try await storePage(after: after) },
            PageReader(BackupSources.queue) { try await queuePage(after: after, through: query[.through] ?? "") },
            PageReader(BackupSources.messages) { try await messagePage(query[.ids] ?? "") },
            PageReader(BackupSources.finished) { try await finishedAddresses(of: query[.ids] ?? "").get() },
            PageReader(BackupSources.auditedMessages) { try await auditedMessagesPage(after: after) },
            PageReader(BackupSources.committedOffsets) { await journalMaintenance.committedOffsets(ownedOnly: false) },
            PageReader(BackupSources.erasures) { try await erasurePage(after: after) },
            PageReader(BackupSources.segments) { try await exportSegments(historyQuery) },
            PageReader(BackupSources.totals) { try await exportTotals(historyQuery) },
            PageReader(BackupSources.rows) { try await exportRows(historyQuery) },
        ]
        guard let reader = readers.first(where: { $0.part == part }) else {
            throw ServiceError("no such route: GET \(Endpoints.backupPart[part].request().path)", .notFound)
        }
        return try await reader.read()
    }

    private func currentHistoryDays() async throws(ServiceError) -> BackupHistoryDays {
        // An empty write brings the history up to date, because the history thread reads all committed frames before any write.
        try await history?.add([]).unwrapHistoryRead()
        return try await historyDays()
    }

    private func storePage(after: String) async throws(ServiceError) -> BackupStorePage {
        guard after.isEmpty || after.split(bytes: "_").compactMap({ Int64($0) }).count == 2 else {
            throw ServiceError("after: expected next from an earlier response, got \(after)")
        }
        let page = try await backupStore.page(after: after).unwrapStoreResult()
        return BackupStorePage(entries: Data(page.entries), next: page.next)
    }

    private func auditedMessagesPage(after: String) async throws(ServiceError) -> [AuditedMessages] {
        // `from` is inclusive, so append "0" to skip the key `after` and no other.
        try await audit.messageLists(from: after + "0", limit: NodeServices.auditedListsPerPage).unwrapAuditRead()
    }

    private func erasurePage(after: String) async throws(ServiceError) -> [Erasures.Entry] {
        // Use `storage.historyFiles` instead of `history`, because erasures are kept even while the history is off.
        let entries = try await storage.historyEvenIfDisabled?.runOnExportThread { files throws(DatabaseError) in
            try files.erasures.load()
            return files.erasures.entries(after: after, limit: NodeServices.recordsPerPage)
        }.unwrapHistoryRead()
        return entries ?? []
    }

    private func recordPage(after: String) async throws(ServiceError) -> [BackupRecord] {
        var records: [ClusterRecord] = []
        for kind in BackupRecord.backedUpKinds {
            records += await backup.records(ofKind: kind).filter {
                after.utf8.lexicographicallyPrecedes($0.key.utf8)
            }
        }
        records.sort { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }
        return records.prefix(NodeServices.recordsPerPage).map(BackupRecord.init)
    }

    private func queuePage(after: String, through: String) async throws(ServiceError) -> BackupQueuePage {
        let (first, last) = (try Parse.id(after, "after"), try Parse.id(through, "through"))
        guard first <= last else { throw ServiceError("after: must not be higher than through") }
        var filter = QueueFilter()
        filter.ids = [first...last]
        let before = await state.status().journals
        let (messages, matched) = await queue.list(filter, limit: NodeServices.idsPerPage)
        let epochs = Dictionary(
            await state.status().journals.filter { $0.role == .owner }.map { ($0.id, $0.epoch) }, uniquingKeysWith: max)
        let owned = Set(before.filter { $0.role == .owner && epochs[$0.id] == $0.epoch }.map(\.id))
        let me = await state.processFacts().name
        let held = before.filter { $0.unfinished > 0 && $0.copies.contains { $0.replica.node == me } }
        let listed = messages.filter {
            $0.id.ulid > first && owned.contains($0.journal) && !$0.pendingRecipientIndices.isEmpty
        }
        return BackupQueuePage(
            ids: listed.map(\.id.description),
            end: matched > NodeServices.idsPerPage ? messages.last?.id.description ?? after : nil,
            owned: owned.map(\.description), held: held.map(\.id.description))
    }

    /// This node's copies of the first messages in a list of ids.
    package func messagePage(_ list: String) async throws(ServiceError) -> BackupMessagePage {
        let ids = try list.split(bytes: ",").prefix(NodeServices.messagesPerPage).map { text throws(ServiceError) in
            MessageID(try Parse.id(text, "ids"))
        }
        let found = await backup.queuedMessages(ids)
        return await withTaskGroup(of: BackupMessage?.self) { group in
            var page = BackupMessagePage()
            var size: UInt64 = 0
            for one in found {
                if let (message, options) = one, !message.pendingRecipientIndices.isEmpty {
                    size += message.size.bytes + message.recipients.reduce(0) { $0 + UInt64($1.address.utf8.count) }
                    if size > NodeServices.contentBytesPerPage, page.covered > 0 { break }
                    group.addTask {
                        guard let content = await queue.content(of: message),
                            let fields = await backup.storedFields(of: message)
                        else { return nil }
                        return BackupMessage(message, options, fields: fields, content: content)
                    }
                }
                page.covered += 1
            }
            for await case let message? in group { page.messages.append(message) }
            page.messages.sort { $0.id < $1.id }
            return page
        }
    }
}
