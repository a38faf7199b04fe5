package import Crashes
internal import Primitives

/// Wraps a service so that a crash record identifies the request being handled, and retries of a quarantined request are refused.
package struct QuarantineGuard<Service: HTTPService>: HTTPService {
    private let service: Service
    private let quarantine: QuarantinedItems
    private let serviceName: StaticString
    private let identifyClient: @Sendable (HTTPRequest) -> String?

    /// - Parameters:
    ///   - serviceName: The service's name in a crash record.
    ///   - identifyClient: Returns the name of the request's sender, or nil if the request must never be refused.
    package init(
        _ service: Service, _ quarantine: QuarantinedItems, serviceName: StaticString,
        identifyClient: @escaping @Sendable (HTTPRequest) -> String? = { $0.clientAddress }
    ) {
        (self.service, self.quarantine, self.serviceName, self.identifyClient) = (
            service, quarantine, serviceName, identifyClient
        )
    }

    /// Checks a request before its body has arrived. The header fields identify the request instead of the body.
    package func refusal(of head: HTTPRequest) -> HTTPResponse? {
        Activity.installSignalStack()
        var digest = digest(of: head, from: head.clientAddress)
        for (_, value) in head.headers { digest.add(value) }
        // Do not let the service format this error: it would parse the same header fields that crashed it before.
        if quarantine.contains(digest.id) { return refusal(digest.id).response }
        return Activity(.request, digest.id, serviceName).run { service.refusal(of: head) }
    }

    package func answer(_ request: HTTPRequest) async -> HTTPResponse {
        // Health checks are never refused, or the load balancer would take every node out of service.
        let isHealthCheck = request.path == "/healthz" || request.path == "/readyz"
        guard !isHealthCheck, let client = identifyClient(request) else { return await service.answer(request) }
        // Header fields are left out, because a retry has a new date or signature.
        var digest = digest(of: request, from: client)
        digest.add("body")
        request.body.withUnsafeBytes { digest.add($0) }
        if let body = request.spooledBody {
            for start in stride(from: 0, to: body.count, by: RequestBody.residentWindowBytes) {
                let piece = start..<min(start + RequestBody.residentWindowBytes, body.count)
                body.withBytes(piece) { digest.add($0) }
                body.didRead(piece)
            }
        }
        if quarantine.contains(digest.id) { return service.response(for: refusal(digest.id), to: request) }
        return await ActivityScope(Activity(.request, digest.id, serviceName), clientNameBuffer: client).run {
            await service.answer(request)
        }
    }

    package func isAuthenticated(_ head: HTTPRequest) -> Bool { service.isAuthenticated(head) }

    package func immediateAnswer(to request: HTTPRequest) -> HTTPResponse? { service.immediateAnswer(to: request) }

    package func response(for error: BadRequest, to request: HTTPRequest) -> HTTPResponse {
        service.response(for: error, to: request)
    }

    private func digest(of request: HTTPRequest, from client: String) -> ItemDigest {
        var digest = ItemDigest(clientChecksum: client)
        for part in [request.method, request.path] + request.query.flatMap({ [$0.name, $0.value] }) { digest.add(part) }
        return digest
    }

    private func refusal(_ id: ULID) -> BadRequest {
        BadRequest(
            "an identical request crashed a node and is quarantined; see baton quarantine show \(id)", status: 503)
    }
}
