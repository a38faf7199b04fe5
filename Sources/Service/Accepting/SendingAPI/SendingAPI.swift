internal import EventLoop
internal import HTTP
internal import Logging
internal import MailAPI
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission
internal import Synchronization
internal import Templates

/// The HTTP service for applications. It authenticates a request and parses it in its provider's format; `MailSender`
/// submits the messages.
struct SendingAPI: HTTPService {
    /// Bodies above this size are parsed on their API key's thread, so that other requests, including `/readyz`, do not wait.
    private static let largeBodyThreshold = 16 << 10
    /// The body size limit in bytes for Postmark's test token, which anyone can use.
    private static let maximumTestTokenBodyBytes = 10 << 20
    /// The same for a key that this node may not have learnt yet.
    private static let maximumUnknownKeyBodyBytes = 1 << 20

    let sender: MailSender
    let keys: SendingKeys
    let maximumMessageSize: MessageSizeLimit
    let templateCache = TemplateCache()

    private var log: LogWriter { sender.pipeline.log }

    /// Authenticates before the body is read.
    func refusal(of head: HTTPRequest) -> HTTPResponse? {
        let request = MailAPIRequest(head)
        if request.isForOpenAPI { return nil }
        let (api, isKnown) = MailAPIs.api(for: request)
        do throws(RequestError) {
            guard isKnown else {
                throw RequestError(
                    .notFound, "no such route: \(request.path) (only this API's routes for sending mail are supported)")
            }
            let method = request.isForStatus ? "GET" : "POST"
            guard request.method == method else {
                throw RequestError(.wrongMethod(allowed: method), "expected \(method), got \(request.method)")
            }
            let credentials = try Credentials(request)
            try checkHead(request, credentials) { () throws(RequestError) in try key(credentials, for: request) }
            return nil
        } catch {
            if isKnown, !request.isForStatus { rejectionLog(for: request, api).add(error) }
            return HTTPResponse(api.answer(error, now: request.receivedAt))
        }
    }

    func response(for error: BadRequest, to request: HTTPRequest) -> HTTPResponse {
        let request = MailAPIRequest(request)
        let api = MailAPIs.api(for: request).api
        let error = RequestError(error)
        rejectionLog(for: request, api).add(error)
        return HTTPResponse(api.answer(error, now: request.receivedAt))
    }

    func answer(_ http: HTTPRequest) async -> HTTPResponse {
        var request = MailAPIRequest(http)
        request.maximumMessageSize = maximumMessageSize.bytes.load(ordering: .relaxed)
        if request.isForOpenAPI { return HTTPResponse(OpenAPI.answer) }
        let api = MailAPIs.api(for: request).api
        let isVerified = AtomicFlag()
        var rejections = RejectionLog(log: log, api: api, request: request)
        do throws(RequestError) {
            let credentials = try Credentials(request)
            if !usesTestToken(request) { try await awaitCurrentKeys() }
            let key = try key(credentials, for: request)
            if request.isForStatus {
                try authorize(request, credentials, key)
                return .json(try await status(request, key))
            }
            rejections.user = key.name
            if !key.senders.isEmpty, key.attributesRefusalsToSender(at: request.receivedAt) {
                rejections.activity = sender.pipeline.senderActivity
            }
            var order = try await parse(request, as: api, credentials, key, socket: http.socket, isVerified)
            // The public test token must not reveal the suppression list or the state of the node.
            guard key.name != postmarkTestToken || !key.senders.isEmpty else {
                let results = order.call.messages.map { $0.map { AcceptedMail(testOf: $0) } }
                return HTTPResponse(api.answer(results, to: order.call, request))
            }
            rejections.messages = order.call.messages
            order.isAuthorized = { [client = request.clientAddress] in accepts(credentials, from: client) }
            let outcome = try await sender.send(order)
            rejections.add(outcome.results)
            var response = HTTPResponse(api.answer(outcome.results, to: order.call, request))
            response.headers += outcome.suppressedRecipientHeaders
            response.headers += order.call.warnings.map { ("X-Baton-Warning", $0.printableASCII) }
            if outcome.results.contains(where: { $0.messageID != nil }) {
                response.whenClientDisconnects = {
                    Task(executorPreference: TaskPool.shared) { await sender.reportLostResponse(outcome) }
                }
            }
            return response
        } catch {
            if !isVerified.value.load(ordering: .relaxed) { rejections.activity = nil }
            if !request.isForStatus { rejections.add(error) }
            return HTTPResponse(api.answer(error, now: request.receivedAt))
        }
    }

    /// The log for a request whose body is not read. A signature needs the body, so only a secret key can identify the sender.
    private func rejectionLog(for head: MailAPIRequest, _ api: any MailAPI) -> RejectionLog {
        guard case .secret(let secret)? = try? Credentials(head), let key = keys.key(secret: secret),
            key.attributesRefusalsToSender(at: head.receivedAt)
        else { return RejectionLog(log: log, api: api, request: head) }
        return RejectionLog(log: log, api: api, request: head, user: key.name, activity: sender.pipeline.senderActivity)
    }

    /// Rejects a wrong or expired secret or a disallowed network before reading the body. Signed requests are checked after
    /// verification.
    func checkHead(_ head: MailAPIRequest, _ credentials: Credentials, findKey: () throws(RequestError) -> SendingKey)
        throws(RequestError)
    {
        do throws(RequestError) {
            let key = try findKey()
            if key.terms != nil, case .secret = credentials { try checkKeyRestrictions(head, key) }
        } catch {
            // The key may be new or changed, so `answer` judges it once the node is current.
            guard error.kind == .wrongKey, keys.isCatchingUp else { throw error }
            guard head.hasPlainBody(ofAtMost: SendingAPI.maximumUnknownKeyBodyBytes) else {
                throw RequestError(.notNow, "this node may not know the key yet; try again")
            }
        }
    }

    /// Waits until the node has every change that was confirmed before the request.
    func awaitCurrentKeys() async throws(RequestError) {
        if keys.isCatchingUp, let refusal = await sender.pipeline.admit(.login) { throw RequestError(refusal) }
    }

    func authorize(_ request: MailAPIRequest, _ credentials: Credentials, _ key: SendingKey) throws(RequestError) {
        try credentials.verify(request, key)
        try checkKeyRestrictions(request, key)
    }

    /// Whether credentials that were verified earlier are still valid.
    private func accepts(_ credentials: Credentials, from client: String) -> Bool {
        guard let key = try? key(credentials) else { return false }
        return key.denialReason(of: client, at: Clock.wall()) == nil
    }

    private func checkKeyRestrictions(_ request: MailAPIRequest, _ key: SendingKey) throws(RequestError) {
        if let denial = key.denialReason(of: request.clientAddress, at: request.receivedAt) {
            throw RequestError(.wrongKey, denial)
        }
        guard !key.senders.isEmpty else { return }
        sender.pipeline.senderActivity.recordUse(
            of: key.hash, by: key.name, expiry: key.expiry, from: request.clientAddress, at: request.receivedAt)
    }

    /// Looks up the API key of a request. On the sending routes, Postmark's test token works without being added as a key.
    private func key(_ credentials: Credentials, for request: MailAPIRequest) throws(RequestError) -> SendingKey {
        guard usesTestToken(request) else { return try key(credentials) }
        guard request.hasPlainBody(ofAtMost: SendingAPI.maximumTestTokenBodyBytes) else {
            throw RequestError(
                .tooLarge,
                "the test token needs an uncompressed body with a Content-Length of at most \(SendingAPI.maximumTestTokenBodyBytes)"
            )
        }
        return SendingKey(
            name: postmarkTestToken, secret: "", accessKeyID: nil, senders: [], by: "", at: request.receivedAt)
    }

    private func usesTestToken(_ request: MailAPIRequest) -> Bool {
        request.header("X-Postmark-Server-Token") == postmarkTestToken
            && request.path.split(bytes: "/").first == "email" && keys.key(secret: Array(postmarkTestToken.utf8)) == nil
    }

    func key(_ credentials: Credentials) throws(RequestError) -> SendingKey {
        switch credentials {
        case .none:
            throw RequestError(.missingKey, "expected an API key: Authorization: Bearer KEY (baton key add NAME)")
        case .secret(let secret):
            if let key = keys.key(secret: secret) { return key }
            throw RequestError(.wrongKey, "unknown API key (baton key list)")
        case .signature(let signature):
            if let key = keys.key(id: signature.keyID) { return key }
            throw RequestError(.wrongKey, "unknown access key \(signature.keyID) (baton key add NAME --ses)")
        }
    }

    private func parse(
        _ request: MailAPIRequest, as api: any MailAPI, _ credentials: Credentials, _ key: SendingKey, socket: Int32?,
        _ isVerified: AtomicFlag
    ) async throws(RequestError) -> MailSender.SendRequest {
        try TestFlag.rejectInQuery(of: request)
        let encoding = request.header("Content-Encoding")?.lowercased() ?? ""
        guard ["gzip", "identity", ""].contains(encoding) else {
            throw RequestError(.malformed, "Content-Encoding", "expected gzip or none, got \"\(encoding)\"")
        }
        let tracking = await sender.pipeline.trackingContext()
        let parse: @Sendable (TemplateLibrary?) -> Result<MailSender.SendRequest, RequestError> = { templates in
            Result { () throws(RequestError) in
                var request = request
                request.templates = templates
                try credentials.verify(request, key)
                isVerified.value.store(true, ordering: .relaxed)
                try checkKeyRestrictions(request, key)
                var order = try MailSender.SendRequest(
                    api.read(request), key, clientAddress: request.clientAddress, at: request.receivedAt,
                    tracking: tracking)
                order.socket = socket
                order.idempotencyKey = try request.idempotencyKey(credentials)
                order.hasExplicitIdempotencyKey = request.hasExplicitIdempotencyKey
                return order
            }
        }
        // Postmark's public test token has no senders, and must not see the shared templates.
        let isPublic = key.senders.isEmpty
        if request.body.count <= SendingAPI.largeBodyThreshold {
            let cached = TemplateLibrary(cache: templateCache, key: key.name, loader: nil)
            let result = parse(isPublic ? nil : cached)
            if !cached.needsOwnThread { return try result.get() }
        }
        let account = sender.cluster.account(of: key, client: request.clientAddress)
        let templates = isPublic ? nil : TemplateLibrary(of: account, key: key.name, cache: templateCache)
        let result = await sender.threads.run(for: key.name) { parse(templates) }
        // The template may have been changed or removed since the first request. Its error would imply that nothing was sent.
        if result.failure?.isTransient == false, templates?.isUsed == true,
            let idempotencyKey = try request.idempotencyKey(credentials)
        {
            try await sender.requireUnused(idempotencyKey, of: key)
        }
        return try result.get()
    }

    private func status(_ request: MailAPIRequest, _ key: SendingKey) async throws(RequestError) -> DeliveryStatus {
        let text = request.path.split(bytes: "/").last ?? ""
        do {
            if let id = ULID(text: text),
                let status = try await sender.cluster.deliveryStatus(of: MessageID(id), user: key.name)
            {
                return status
            }
        } catch {
            throw RequestError(.notNow, "\(error)")
        }
        throw RequestError(.notFound, "this key has no message with the id \(text)")
    }
}

private final class AtomicFlag: Sendable {
    let value = Atomic(false)
}

/// `smtp.maximumMessageSize`, which a reload can change.
final class MessageSizeLimit: Sendable {
    let bytes = Atomic(0)
}

extension TemplateLibrary {
    /// Creates a library of the account's templates. It blocks for one that is not cached, so use it only on a dedicated thread.
    fileprivate convenience init(of account: any Account, key: String, cache: TemplateCache) {
        typealias Lookup = Result<(TemplateContent?, TemplateCache.Validity), RequestError>
        self.init(cache: cache, key: key) { name, version throws(RequestError) in
            let results = Platform.Mailbox<Lookup>()
            Task(executorPreference: TaskPool.shared) {
                // Before the lookup, so that a change during it is noticed.
                let isValid = await account.watchTemplates()
                do { results.put(.success((try await account.template(name, version: version), isValid))) } catch {
                    results.put(.failure(error as? RequestError ?? RequestError(.notNow, "\(error)")))
                }
            }
            var received: [Lookup] = []
            _ = results.receive(into: &received, within: 20)
            guard let result = received.first else {
                throw RequestError(.notNow, "the template store does not respond")
            }
            return try result.get()
        }
    }
}

extension Credentials {
    /// Verifies the request's signature, if it has one. The signature covers the body, so the body must have arrived.
    func verify(_ request: MailAPIRequest, _ key: SendingKey) throws(RequestError) {
        if case .signature(let signature) = self { try signature.check(request, secret: key.secret?.revealed ?? "") }
    }
}

extension HTTPResponse {
    init(_ answer: MailAPIAnswer) {
        self.init(status: answer.status, contentType: answer.contentType, body: answer.body)
        headers = answer.headers
    }
}

extension MailAPIRequest {
    init(_ request: HTTPRequest) {
        self.init(
            method: request.method, path: request.path, query: request.query, headers: request.headers,
            body: request.spooledBody ?? RequestBody([]), receivedAt: Clock.wall())
        clientAddress = request.clientAddress
        compressedBodyHash = request.compressedBodyHash
    }

    /// Whether the head shows that the body is neither compressed nor larger than this.
    fileprivate func hasPlainBody(ofAtMost bytes: Int) -> Bool {
        header("Content-Encoding") == nil && header("Transfer-Encoding") == nil
            && header("Content-Length").flatMap { Int($0) } ?? 0 <= bytes
    }

    fileprivate var isForOpenAPI: Bool { method == "GET" && path == "/api/v1/openapi.json" }

    /// Whether the path is `/api/v1/messages/ID`.
    fileprivate var isForStatus: Bool {
        let parts = path.split(bytes: "/")
        return parts.count == 4 && parts.starts(with: ["api", "v1", "messages"]) && parts[3] != "batch"
    }
}
