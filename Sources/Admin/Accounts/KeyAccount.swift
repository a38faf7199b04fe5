internal import EventStore
internal import FoundationEssentials
internal import HTTP
package import MailAPI
internal import MailEvents
internal import Node
internal import Primitives
internal import Relay
internal import SMTP
internal import SQLiteDatabase
package import Submission

extension NodeServices {
    package func account(of key: SendingKey, client: String) -> any Account {
        KeyAccount(services: self, key: key, client: client)
    }
}

/// The part of the cluster that one API key can see and change.
///
/// It checks what belongs to the key, and makes changes through the admin API's routes, which audit them under the key's name.
struct KeyAccount: Account {
    /// The messages that one pass of a bulk cancellation selects.
    private static let cancelledAtOnce = 4000
    private static let maximumPasses = 250
    private static let auditReason = "requested with an API key"

    let services: NodeServices
    let key: SendingKey
    let client: String

    private var queries: ClusterQueries { ClusterQueries(services: services, reach: .cluster) }

    var profile: AccountProfile {
        AccountProfile(
            name: key.name, created: WallTime(rfc3339: key.at) ?? WallTime(milliseconds: 0), senders: key.senders,
            hourlyLimit: [key.messagesPerHour, key.recipientsPerHour].compactMap { $0 }.min())
    }

    func maySend(as identity: String) -> Bool {
        // Only a pattern that covers the whole domain matches the local part `*`.
        let address = identity.contains(bytes: "@") ? identity : "*@" + identity
        return PermittedSenders(key.senders).contains(Address(parsed: Array(address.utf8)))
    }

    func hasSender(in domain: String) -> Bool {
        !PermittedSenders(key.senders).isForeignDomain(Address(parsed: Array("postmaster@\(domain)".utf8)))
    }

    /// Clients ask before they send, so a history that is disabled or unreadable (see `baton status`) gives 0 and no error.
    func sentInLastDay() async -> Int {
        let query = [(name: "by", value: "user"), (name: "user", value: key.name), (name: "since", value: "24h")]
        let request = HTTPRequest(method: "GET", path: "/api/v1/report", query: query)
        let report = try? await AdminAPI(services, scope: .local).historyReport(request)
        return report?.total.accepted ?? 0
    }

    // MARK: Messages

    func message(_ id: ULID) async throws -> SentMessage? {
        try await available { try await queries.sentMessage(MessageID(id), user: key.name) }
    }

    func cancel(_ selection: MailSelection) async throws {
        switch selection {
        case .message(let id):
            let outcomes = try await cancel(ids: [id.description])
            // A message that has left the queue has no outcome.
            guard outcomes["done"] == 1 || outcomes["nothingToDo"] == 1 else { throw RequestError.tooLate }
        case .senderDomain(let domain): try await cancelAll(KeyMailQuery(user: key.name, senderDomain: domain))
        case .batch(let id): try await cancelAll(KeyMailQuery(user: key.name, batch: id))
        }
    }

    private func cancelAll(_ query: KeyMailQuery) async throws {
        for _ in 0..<KeyAccount.maximumPasses {
            let found = await services.queuedMail(query, limit: KeyAccount.cancelledAtOnce)
            if !found.ids.isEmpty {
                _ = try await cancel(ids: found.ids)
            } else if found.silent.isEmpty {
                return
            } else {
                throw KeyAccount.incomplete(AdminAPI.missing(found.silent))
            }
        }
        throw KeyAccount.incomplete()
    }

    /// Returns the number of messages by outcome; none if a message has left the queue, in which case nothing was done.
    private func cancel(ids: [String]) async throws -> [String: Int] {
        var action = ActionRequest(verb: Command.Verb.cancel.rawValue)
        (action.ids, action.reason) = (ids, KeyAccount.auditReason)
        let response = try await post("queue/actions", action)
        if response.status == 404 { return [:] }
        let answer: ActionAnswer = try response.value()
        let settled: Set = ["done", "sent", "unanswered", "notFound", "nothingToDo"]
        guard settled.isSuperset(of: answer.outcomes.keys) else { throw KeyAccount.incomplete() }
        return answer.outcomes
    }

    private static func incomplete(_ detail: String = "") -> RequestError {
        RequestError(.notNow, "the cancellation is not confirmed for all messages\(detail); repeat the request")
    }

    // MARK: Suppressions

    func suppressions() async throws -> [SuppressedAddress] {
        let entries = try await available {
            try await SuppressionSource(services).entries(causedBy: key.name, at: services.state.time())
        }
        return entries.map { SuppressedAddress($0) }.sorted { $0.address < $1.address }
    }

    func suppressions(of addresses: [String]) async throws -> [SuppressedAddress] {
        guard addresses.count <= AdminAPI.maximumSuppressions else {
            throw RequestError(.tooLarge, "at most \(AdminAPI.maximumSuppressions) addresses in one request")
        }
        let records = try await available {
            try await SuppressionSource(services).find(Set(addresses.map(Suppression.key)), at: services.state.time())
        }
        return records.compactMap { Suppression($0) }.filter { $0.isCaused(by: key.name) }.map { SuppressedAddress($0) }
    }

    func remove(_ suppressions: [SuppressedAddress]) async throws {
        for addresses in AdminAPI.parts(suppressions.map(\.address)) {
            var removal = SuppressionsRequest(addresses.map { .init(address: $0) })
            removal.reason = KeyAccount.auditReason
            let _: SuppressionsChange = try await post("suppressions/remove", removal).value()
        }
    }

    // MARK: Events and unsubscribes

    func events(_ query: FeedQuery) async throws -> FeedPage {
        try await available {
            try await services.withEvents { events throws(DatabaseError) in
                try await events.log.page(query, of: key.name)
            }
        }
    }

    func unsubscribes() async throws -> [UnsubscribedAddress] {
        var all: [UnsubscribedAddress] = []
        var next: String? = key.name + "\t"
        while let after = next {
            let query = [(name: "user", value: key.name), ("after", after), ("limit", "\(AdminAPI.maximumListed)")]
            let page: UnsubscribesAnswer = try await admin(
                HTTPRequest(method: "GET", path: "/api/v1/unsubscribes", query: query)
            ).value()
            all += page.unsubscribes.map {
                UnsubscribedAddress(
                    address: $0.address, list: $0.list,
                    created: WallTime(rfc3339: $0.at ?? "") ?? WallTime(milliseconds: 0))
            }
            next = page.next
        }
        return all.sorted { $0.address < $1.address }
    }

    func remove(_ unsubscribes: [UnsubscribedAddress]) async throws {
        let entries = unsubscribes.map { UnsubscribesAnswer.Entry(address: $0.address, user: key.name, list: $0.list) }
        let _: UnsubscribesChange = try await post(
            "unsubscribes/remove", UnsubscribesRequest(entries, dryRun: false, by: nil)
        ).value()
    }

    // MARK: The admin API

    func forward(_ request: MailAPIRequest) async -> (status: Int, json: [UInt8]) {
        let path = "/" + request.path.split(bytes: "/").joined(separator: "/")
        let body = request.body.withBytes(request.body.all) { Array($0) }
        let response = await admin(HTTPRequest(method: request.method, path: path, query: request.query, body: body))
        return (response.status, response.body)
    }

    func post(_ path: String, _ body: some Encodable) async throws -> HTTPResponse {
        await admin(HTTPRequest(method: "POST", path: "/api/v1/" + path, body: Array(try JSONEncoder().encode(body))))
    }

    private func admin(_ request: HTTPRequest) async -> HTTPResponse {
        var request = request
        (request.user, request.client) = (key.name, client)
        var api = AdminAPI(services, scope: .remote(users: AdminUsers([])))
        api.apiKey = key.name
        return await AdminAPI.routes.respond(to: request, from: .user(name: key.name, role: .operate), in: api)
    }

    /// Reports a failure of the history, the store or other nodes as temporary.
    func available<Value>(_ work: () async throws -> Value) async throws -> Value {
        do { return try await work() } catch let error as BadRequest { throw RequestError(.notNow, error.text) }
    }
}

extension HTTPResponse {
    fileprivate func value<Value: Decodable>() throws(RequestError) -> Value {
        if status == 200, let value: Value = decode() { return value }
        let failure: ErrorAnswer? = decode()
        throw RequestError(.notNow, failure?.error ?? "unexpected status \(status)")
    }
}

extension SuppressedAddress {
    fileprivate init(_ entry: Suppression) {
        self.init(
            address: entry.address, isComplaint: entry.cause == .complaint, reason: entry.reason, created: entry.at,
            expires: entry.until)
    }
}
