internal import EventLoop
internal import FoundationEssentials
internal import MailAPI
internal import MailHistory
internal import Node
internal import Primitives
internal import Relay
internal import SMTP

/// Takes mail from applications, whichever of the APIs they speak.
struct SendingAPI: HTTPService {
    /// Messages of one request that are handed in at once.
    private static let concurrent = 32

    /// From so many bytes on a body is read by a thread of its own: other answers, `/readyz` among them, need not wait.
    private static let longBody = 256 << 10
    private static let otherContent = RequestError(
        .otherContent, "this Idempotency-Key came before, with other content")

    private let relay: RelayHandle
    private let admin: AdminAPI
    private let underWay = NamesUnderWay()
    private let reader: WorkThread

    /// - Parameter reader: For long bodies.
    init(_ relay: RelayHandle, _ source: any NodeSource, reader: WorkThread) {
        self.relay = relay
        self.reader = reader
        // As a node asks it: for all nodes.
        admin = AdminAPI(source, scope: .local)
    }

    // MARK: Requests

    /// Who has no key sends no body.
    func refusal(of head: HTTPRequest) -> HTTPResponse? {
        let request = MailAPIRequest(head)
        if request.isForDescription { return nil }
        let (api, isKnown) = MailAPIs.api(for: request)
        do throws(RequestError) {
            guard isKnown else {
                throw RequestError(
                    .notFound, "nothing is at \(request.path) (of this API only the sending of mail is here)")
            }
            let method = request.isForState ? "GET" : "POST"
            guard request.method == method else {
                throw RequestError(.wrongMethod(allowed: method), "expected \(method), got \(request.method)")
            }
            _ = try key(Credentials(request))
            return nil
        } catch {
            if isKnown, !request.isForState { RejectionLog(log: relay.log, api: api, request: request).add(error) }
            return HTTPResponse(api.answer(error, now: request.time))
        }
    }

    func refusal(_ response: HTTPResponse, to request: HTTPRequest) -> HTTPResponse {
        // What `refusal(of:)` said stands in the right form already.
        guard let error = response.decode(as: ErrorAnswer.self)?.error, response.headers.isEmpty,
            [400, 413, 503].contains(response.status)
        else { return response }
        let request = MailAPIRequest(request)
        let kind: RequestError.Kind = response.status == 413 ? .tooLarge : response.status == 503 ? .notNow : .malformed
        let api = MailAPIs.api(for: request).api
        RejectionLog(log: relay.log, api: api, request: request).add(RequestError(kind, error))
        return HTTPResponse(api.answer(RequestError(kind, error), now: request.time))
    }

    func answer(_ request: HTTPRequest) async -> HTTPResponse {
        let socket = request.socket
        let request = MailAPIRequest(request)
        if request.isForDescription { return HTTPResponse(OpenAPI.answer) }
        let api = MailAPIs.api(for: request).api
        var rejections = RejectionLog(log: relay.log, api: api, request: request)
        do throws(RequestError) {
            let credentials = try Credentials(request)
            let key = try key(credentials)
            if request.isForState {
                if case .signature(let signature) = credentials {
                    try signature.check(request, secret: key.secret ?? "")
                }
                return try await state(request, key)
            }
            rejections.user = key.name
            let call = try await read(request, by: api, credentials, key)
            rejections.messages = call.messages
            let results = try await send(call, request, key, socket, try request.repeatKey(credentials))
            rejections.add(results)
            var response = HTTPResponse(api.answer(results, to: call, request))
            let taken = results.compactMap(\.messageID)
            if !taken.isEmpty, !call.isTest {
                response.whenLost = { [relay] in Task { await relay.answerWasLost(for: taken) } }
            }
            return response
        } catch {
            if !request.isForState { rejections.add(error) }
            return HTTPResponse(api.answer(error, now: request.time))
        }
    }

    private func read(
        _ request: MailAPIRequest, by api: any MailAPI, _ credentials: Credentials, _ key: SendingKey
    ) async throws(RequestError) -> MailCall {
        try TestFlag.rejectInQuery(of: request)
        let encoding = request.header("Content-Encoding")?.lowercased() ?? ""
        guard ["gzip", "identity", ""].contains(encoding) else {
            throw RequestError(.malformed, "Content-Encoding", "expected gzip or none, got \"\(encoding)\"")
        }
        let read: @Sendable () -> Result<MailCall, RequestError> = {
            Result { () throws(RequestError) in
                if case .signature(let signature) = credentials {
                    try signature.check(request, secret: key.secret ?? "")
                }
                return try api.read(request)
            }
        }
        return try await (request.body.count > SendingAPI.longBody ? reader.run(read) : read()).get()
    }

    private func key(_ credentials: Credentials) throws(RequestError) -> SendingKey {
        switch credentials {
        case .none: throw RequestError(.missingKey, "expected a key: Authorization: Bearer KEY (baton key add NAME)")
        case .secret(let secret):
            if let key = relay.keys.key(secret: secret) { return key }
            throw RequestError(.wrongKey, "no such key is known here (baton key list)")
        case .signature(let signature):
            if let key = relay.keys.key(id: signature.keyID) { return key }
            throw RequestError(.wrongKey, "no access key \(signature.keyID) is known here (baton key add NAME --ses)")
        }
    }

    // MARK: Sending

    private func send(
        _ call: MailCall, _ request: MailAPIRequest, _ key: SendingKey, _ socket: Int32?, _ name: String?
    ) async throws(RequestError) -> [Result<TakenMail, RequestError>] {
        var digests = call.messages.map { (try? $0.get().digest) ?? [] }
        // The stored response to a test entry must not answer a request that really sends it.
        for index in call.testEntries { digests[index] += "test".utf8 }
        guard let name, !call.isTest else { return try await submit(call, request, key, socket, digests, name: nil) }
        let hash = hexadecimal(SHA256.hash(Array("\(key.name)\n\(name)".utf8)))
        let digest = hexadecimal(SHA256.hash(digests.flatMap(\.self)))
        switch await underWay.begin(hash, digest) {
        case .other: throw SendingAPI.otherContent
        case .same(let outcome): return try outcome.get()
        case .first: break
        }
        let outcome: NamesUnderWay.Outcome
        do throws(RequestError) {
            outcome = .success(try await sendFirst(call, request, key, socket, digests, name: name, hash, digest))
        } catch {
            outcome = .failure(error)
        }
        underWay.end(hash, outcome)
        return try outcome.get()
    }

    /// - Parameters:
    ///   - hash: Of the name, and of whose it is.
    ///   - digest: Of all that is asked for.
    private func sendFirst(
        _ call: MailCall, _ request: MailAPIRequest, _ key: SendingKey, _ socket: Int32?, _ digests: [[UInt8]],
        name: String, _ hash: String, _ digest: String
    ) async throws(RequestError) -> [Result<TakenMail, RequestError>] {
        if let known = try await known(hash, digest) { return known }
        let results = try await submit(call, request, key, socket, digests, name: name)
        let mayChange = results.contains { result in
            if case .failure(let error) = result { error.isPassing } else { false }
        }
        if !mayChange {
            let entry = RequestLog.Entry(
                name: hash, digest: digest, answer: StoredAnswer.text(results), at: request.time)
            await relay.keep([entry])
            // The same request is known to the journals, which a majority has. That it came with other content is not.
            let telling = Task { [admin] in await admin.tell(entry) }
            if request.hasChosenName { await telling.value }
        }
        return results
    }

    private func submit(
        _ call: MailCall, _ request: MailAPIRequest, _ key: SendingKey, _ socket: Int32?, _ digests: [[UInt8]],
        name: String?
    ) async throws(RequestError) -> [Result<TakenMail, RequestError>] {
        var mails = call.messages.indices.map { index in
            call.messages[index].map { mail in
                let number = withUnsafeBytes(of: UInt32(index).littleEndian) { Array($0) }
                let digest = digests[index] + number
                let sign = name.map { RequestedMail.Sign.named(Array($0.utf8), digest: digest) } ?? .digest(digest)
                return requested(mail, key, request, socket, sign)
            }
        }
        // One alone is looked at when it is handed in.
        if call.isWhole, !call.isTest, mails.count > 1 {
            var all = try mails.map { mail throws(RequestError) in try mail.get() }
            if let refusal = await relay.admit(&all) { throw await error(refusal, key) }
            mails = all.map { .success($0) }
        }
        let results = await submit(mails, call, key)
        let failures = results.compactMap { result in
            if case .failure(let error) = result { error } else { nil }
        }
        // Of a batch each entry is told of, unless all of it can be tried again.
        guard let failure = failures.first, call.isWhole || failures.count(where: \.isPassing) == results.count else {
            return results
        }
        // Asked for again, those that were taken are the same.
        await relay.answerWasLost(for: results.compactMap(\.messageID))
        throw failure
    }

    private func known(_ name: String, _ digest: String) async throws(RequestError) -> [Result<
        TakenMail, RequestError
    >]? {
        switch await relay.requests.find(name) {
        case .success(let entry):
            guard let entry else { return nil }
            guard entry.digest == digest else {
                throw SendingAPI.otherContent
            }
            return StoredAnswer.results(entry.answer)
        case .failure(let error):
            relay.log.log("requests-failed", .error, [.init("reason", error.description)])
            return nil
        }
    }

    private func requested(
        _ mail: MailRequest, _ key: SendingKey, _ request: MailAPIRequest, _ socket: Int32?, _ sign: RequestedMail.Sign
    ) -> RequestedMail {
        var envelope = Envelope(reversePath: mail.sender, recipients: mail.recipients, body: .eightBit)
        if let time = mail.sendAt, time > request.time { envelope.options.hold = .until(time) }
        if let delay = mail.delay { envelope.options.hold = .interval(UInt32(clamping: Int(delay.inSeconds))) }
        if mail.requiresTLS { envelope.options.tls = .required }
        envelope.options.priority = mail.priority
        let writer = LazyWriter(mail)
        var requested = RequestedMail(
            envelope, key: key, originators: mail.originators, client: request.client, sign: sign,
            next: { writer.next() })
        requested.labels = mail.labels.map { "\($0.name)=\($0.value)" }
        requested.socket = socket
        return requested
    }

    /// What the node said, with the time after which the key may go on.
    private func error(_ reply: Reply, _ key: SendingKey) async -> RequestError {
        var error = RequestError(reply)
        if case .tooFast = error.kind, let wait = await relay.wait(of: key) {
            error.kind = .tooFast(retryAfter: max(1, Int(wait.inSeconds.rounded(.up))))
        }
        return error
    }

    /// In the order of the request.
    private func submit(
        _ mails: [Result<RequestedMail, RequestError>], _ call: MailCall, _ key: SendingKey
    ) async -> [Result<TakenMail, RequestError>] {
        if mails.count == 1 { return [await submit(mails[0], at: 0, of: call, key)] }
        var results = mails.map { _ in Result<TakenMail, RequestError>.failure(RequestError(.notNow, "was not tried")) }
        await withTaskGroup(of: (Int, Result<TakenMail, RequestError>).self) { group in
            for (index, mail) in mails.enumerated() {
                if index >= SendingAPI.concurrent, let (done, result) = await group.next() { results[done] = result }
                group.addTask { (index, await submit(mail, at: index, of: call, key)) }
            }
            for await (done, result) in group { results[done] = result }
        }
        return results
    }

    private func submit(
        _ mail: Result<RequestedMail, RequestError>, at index: Int, of call: MailCall, _ key: SendingKey
    ) async -> Result<TakenMail, RequestError> {
        do throws(RequestError) {
            let to = call.recipient(index)
            if call.isTest || call.testEntries.contains(index) {
                if let refusal = await relay.refusal(of: try mail.get()) { throw await error(refusal, key) }
                return .success(TakenMail(id: "test", messageID: "<test@baton>", to: to))
            }
            let answer = await relay.submit(try mail.get())
            switch answer.answer {
            case .queued(let id): return .success(TakenMail(id: id.description, messageID: answer.messageID, to: to))
            case .refused(let reply): throw await error(reply, key)
            }
        } catch {
            return .failure(error)
        }
    }

    // MARK: What became of it

    private struct State: Encodable {
        struct Recipient: Encodable {
            var address: String
            var state: String
            var changed: String?
            var reply: String?
        }

        var id: String
        var accepted: String
        var messageId: String
        var recipients: [Recipient]
        var labels: [String]?
    }

    private func state(_ request: MailAPIRequest, _ key: SendingKey) async throws(RequestError) -> HTTPResponse {
        let id = request.path.split(bytes: "/").last ?? ""
        let unknown = RequestError(.notFound, "no message \(id) of this key is known")
        guard ULID(text: id) != nil else { throw unknown }
        var question = HTTPRequest(method: "GET", path: "/api/v1/mail")
        question.query = [("id", id), ("limit", "1000")]
        let rows = await admin.answer(question).decode(as: FindAnswer.self)?.mail.filter { $0.user == key.name } ?? []
        var state: State
        if let first = rows.first {
            state = State(id: first.id, accepted: first.accepted, messageId: first.messageId, recipients: [])
            state.recipients = rows.sorted { $0.index < $1.index }.map { row in
                let reply = [row.code.map { "\($0)" }, row.reply].compactMap(\.self).joined(separator: " ")
                return State.Recipient(
                    address: row.recipient, state: row.state, changed: row.changed, reply: reply.isEmpty ? nil : reply)
            }
        } else {
            // The history is a moment behind.
            let path = "/api/v1/queue/\(id)"
            guard
                let message = await admin.answer(HTTPRequest(method: "GET", path: path)).decode(
                    as: MessageAnswer.self),
                message.user == key.name
            else { throw unknown }
            state = State(id: message.id, accepted: message.accepted, messageId: message.messageId, recipients: [])
            state.recipients = message.recipients.map {
                State.Recipient(address: $0.address, state: "waiting", reply: $0.lastReply.isEmpty ? nil : $0.lastReply)
            }
        }
        state.labels = await admin.answer(HTTPRequest(method: "GET", path: "/api/v1/trace/\(id)"))
            .decode(as: TraceAnswer.self)?.labels
        return .json(state)
    }
}

extension HTTPResponse {
    fileprivate init(_ answer: MailAPIAnswer) {
        self.init(status: answer.status, contentType: answer.contentType, body: answer.body)
        headers = answer.headers
    }

    fileprivate func decode<Answer: Decodable>(as: Answer.Type) -> Answer? {
        status == 200 || status >= 400 ? decode() : nil
    }
}

extension MailAPIRequest {
    fileprivate init(_ request: HTTPRequest) {
        self.init(
            method: request.method, path: request.path, query: request.query, headers: request.headers,
            body: request.spooled ?? RequestBody([]), time: Clock.wall())
        client = request.client
    }

    fileprivate var isForDescription: Bool { method == "GET" && path == "/api/v1/openapi.json" }
    /// `/api/v1/messages/ID`
    fileprivate var isForState: Bool {
        let parts = path.split(bytes: "/")
        return parts.count == 4 && parts.starts(with: ["api", "v1", "messages"]) && parts[3] != "batch"
    }
}

extension Result<TakenMail, RequestError> {
    /// Of one that was taken.
    fileprivate var messageID: MessageID? { (try? get()).flatMap { ULID(text: $0.id) }.map { MessageID($0) } }
}

extension MailCall {
    fileprivate func recipient(_ index: Int) -> String { (try? messages[index].get())?.toText ?? "" }
}

extension RequestError {
    /// Whether the same request may succeed soon.
    fileprivate var isPassing: Bool {
        switch kind {
        case .notNow, .tooFast: true
        default: false
        }
    }

    fileprivate init(_ reply: Reply) {
        let enhanced = reply.enhanced.map { ($0.subject, $0.detail) } ?? (0, 0)
        let kind: Kind =
            switch (reply.code, enhanced.0, enhanced.1) {
            case (450, 7, 1): .tooFast(retryAfter: 60)
            case (400..<500, _, _): .notNow
            case (552, _, _), (_, 3, 4): .tooLarge
            case (553, _, _): .foreignSender
            case (_, 1, _), (_, 2, 1): .suppressedRecipient
            default: .refusedContent
            }
        self.init(kind, String(decoding: reply.text, as: UTF8.self).replacing(bytes: "\n", with: " "))
    }
}
