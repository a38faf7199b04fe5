internal import HTTP
internal import MailAPI
internal import Primitives
internal import Submission

/// The service on `api.listen`. It answers the calls that send no mail and passes all other requests to `SendingAPI`.
struct SendingService: HTTPService {
    let sendingAPI: SendingAPI
    let cluster: any SendingCluster

    /// This service with a quarantine guard, which identifies clients by API key, because a retry may come from another host.
    var withQuarantineFilter: some HTTPService {
        QuarantineGuard(self, sendingAPI.sender.pipeline.quarantine, serviceName: "api") { request in
            // Without a valid key the request is rejected anyway.
            (try? sendingAPI.key(Credentials(MailAPIRequest(request))))?.name ?? request.clientAddress
        }
    }

    func refusal(of head: HTTPRequest) -> HTTPResponse? {
        let request = MailAPIRequest(head)
        guard let call = AccountCall(request) else {
            return sendingAPI.refusal(of: head).map { finalizeResponse($0, request) }
        }
        do throws(RequestError) {
            let credentials = try Credentials(request)
            try sendingAPI.checkHead(request, credentials) { () throws(RequestError) in try sendingAPI.key(credentials)
            }
            return nil
        } catch {
            return finalizeResponse(HTTPResponse(call.api.answer(error, now: request.receivedAt)), request, call)
        }
    }

    /// Only a secret key authenticates at this point, because an SES signature cannot be verified without the body.
    func isAuthenticated(_ head: HTTPRequest) -> Bool {
        guard case .secret(let secret)? = try? Credentials(MailAPIRequest(head)) else { return false }
        return sendingAPI.keys.key(secret: secret) != nil
    }

    func response(for error: BadRequest, to http: HTTPRequest) -> HTTPResponse {
        let request = MailAPIRequest(http)
        guard let call = AccountCall(request) else {
            return finalizeResponse(sendingAPI.response(for: error, to: http), request)
        }
        return finalizeResponse(
            HTTPResponse(call.api.answer(RequestError(error), now: request.receivedAt)), request, call)
    }

    func answer(_ http: HTTPRequest) async -> HTTPResponse {
        let request = MailAPIRequest(http)
        guard let call = AccountCall(request) else { return finalizeResponse(await sendingAPI.answer(http), request) }
        let id = ULID.random()
        let answer: MailAPIAnswer
        do throws(RequestError) {
            let credentials = try Credentials(request)
            try await sendingAPI.awaitCurrentKeys()
            let key = try sendingAPI.key(credentials)
            try sendingAPI.authorize(request, credentials, key)
            let account = cluster.account(of: key, client: request.clientAddress)
            answer = await call.answer(request, id: id, origin: http.baseURL, account)
        } catch {
            answer = call.api.answer(error, now: request.receivedAt)
        }
        return finalizeResponse(HTTPResponse(answer), request, call, id: id)
    }

    /// Counts the response, and adds the fields that do not depend on the route.
    private func finalizeResponse(
        _ response: HTTPResponse, _ request: MailAPIRequest, _ call: AccountCall? = nil, id: ULID? = nil
    ) -> HTTPResponse {
        let api = call?.api ?? MailAPIs.api(for: request).api
        cluster.requestCounts.increment(api: api.metricsName, status: response.status)
        var response = response
        if api.isSES { response.headers.append(("x-amzn-RequestId", (id ?? .random()).uuid)) }
        // A connection pool then connects again, and so reaches another node.
        response.closesConnection = response.status == 503 || sendingAPI.sender.pipeline.shedsClients
        return response
    }
}

extension RequestError {
    /// Converts an error that the HTTP server detected.
    init(_ error: BadRequest) {
        self.init(error.status == 413 ? .tooLarge : error.status == 503 ? .notNow : .malformed, error.text)
    }
}

extension HTTPRequest {
    /// The scheme and host of the URL that the client used.
    fileprivate var baseURL: String {
        let isSecure = isTLS || header("X-Forwarded-Proto")?.lowercased() == "https"
        return "\(isSecure ? "https" : "http")://\(header("Host") ?? "")"
    }
}

extension ULID {
    fileprivate static func random() -> ULID { ULID(high: .random(in: 0 ... .max), low: .random(in: 0 ... .max)) }
}
