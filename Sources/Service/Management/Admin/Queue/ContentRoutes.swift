internal import Backup
internal import HTTP
internal import NodeServices
internal import Primitives
internal import QueueControl

/// The routes that reveal secrets or the content of mail. The node that the user asked writes the audit entry before it responds.
extension AdminAPI {
    func issueExportTicket(_ request: RoutedRequest, _ body: ExportRequest) async throws -> ExportAnswer {
        guard (1...RequestLimits.maximumPageSize).contains(body.ids.count) else {
            throw ServiceError("ids: expected 1 to \(RequestLimits.maximumPageSize) message ids")
        }
        let ids = Set(try body.ids.map { try Parse.id($0, "ids").description })
        let user = try currentUser(request).name
        await auditContentAccess(of: ids.sorted(), as: "export", request)
        return ExportAnswer(ticket: subsystems.exportTickets.issue(for: ids, to: user))
    }

    func messageContent(_ request: RoutedRequest) async throws(ServiceError) -> HTTPResponse {
        let message = try await queue(request).message(request.pathParameter)
        let content = try await queue(request).content(of: message)
        if !redeemTicket(for: .content, of: message.id, request) { await auditContentAccess(of: [message.id], request) }
        return HTTPResponse(contentType: "message/rfc822", body: content)
    }

    func storedMessage(_ request: RoutedRequest) async throws(ServiceError) -> BackupMessage {
        let message = try await services.storedMessage(request.pathParameter, isLocal: hasLocalScope(request))
        if message.hasTemplateData, !redeemTicket(for: .storedFields, of: message.id, request) {
            await auditContentAccess(of: [message.id], as: "template data", request)
        }
        return message
    }

    func storedMessages(_ request: RoutedRequest, ids: String) async throws(ServiceError) -> BackupMessagePage {
        let page = try await services.messagePage(ids)
        let uncovered = page.messages.map(\.id).filter { !redeemTicket(for: .content, of: $0, request) }
        await auditContentAccess(of: uncovered, request)
        return page
    }

    func beginBackup(_ request: RoutedRequest, _ body: BackupRequest) async throws -> BeginBackupAnswer {
        let answer = try await backups(request).beginBackup(body)
        subsystems.auditedBackups.begin(by: try backupReader(request), hasQueue: body.queue == true)
        return answer
    }

    func backupPage(_ request: RoutedRequest, _ query: Query<BackupParameter>) async throws -> HTTPResponse {
        struct Page: Decodable {
            struct Message: Decodable { let id: String }
            let messages: [Message]
        }
        let part = request.pathParameter
        let response = try await backups(request).page(part, query)
        guard !isPeer, response.status == 200 else { return response }
        let (reader, audited) = (try backupReader(request), subsystems.auditedBackups)
        if part == "messages" {
            if !audited.coversMessages(for: reader), let page: Page = response.decode() {
                await auditContentAccess(of: page.messages.map(\.id), as: "backup", request)
            }
            return response
        }
        let isFirst = ["records", "store"].contains(part) && query[.after] ?? "" == ""
        if !audited.covers(firstPage: isFirst ? "\(part) \(query[.node] ?? "")" : nil, for: reader) {
            await services.audit(
                .init("\(part) and further pages, without POST backup"), by: viewer(request, "backup"),
                waitsForMajority: false)
        }
        return response
    }

    private func backupReader(_ request: RoutedRequest) throws(BadRequest) -> String {
        "\(try currentUser(request).name) \(request.client)"
    }

    /// - Parameter form: The form in which the content was revealed, if not as the message itself.
    func auditContentAccess(of ids: [String], as form: String? = nil, _ request: RoutedRequest) async {
        guard !ids.isEmpty else { return }
        await services.auditContentAccess(of: ids, as: form, by: viewer(request, "queue view"))
    }

    private func viewer(_ request: RoutedRequest, _ action: String) -> Caller {
        Caller(
            name: viewerName(request), reason: request.reason, clientAddress: caller(request).clientAddress,
            auditAction: action)
    }

    /// A GET has no body, so on the socket a command names its operator in the query.
    private func viewerName(_ request: RoutedRequest) -> String {
        guard case .unixSocket = requestOrigin, let name = Query<ContentAuditParameter>(items: request.query)[.by]
        else {
            return request.callerName
        }
        return name.truncated(toBytes: RequestLimits.maximumNameBytes)
    }

    private func redeemTicket(for part: ExportTickets.ExportedPart, of id: String, _ request: RoutedRequest) -> Bool {
        guard let token = Query<ContentAuditParameter>(items: request.query)[.ticket],
            case .user(let user, _) = request.principal
        else { return false }
        return subsystems.exportTickets.redeem(token, for: part, of: id, by: user)
    }
}
