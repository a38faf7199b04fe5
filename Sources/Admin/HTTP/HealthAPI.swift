/// Whoever answers the requests of one listening socket.
package protocol HTTPService: Sendable {
    /// Looks at a request whose body is still to come, which is kept only when this is nil.
    func refusal(of head: HTTPRequest) -> HTTPResponse?
    func answer(_ request: HTTPRequest) async -> HTTPResponse
    /// What the server refuses by itself, such as a body that is too long, in the form that clients here expect.
    func refusal(_ response: HTTPResponse, to request: HTTPRequest) -> HTTPResponse
}

extension HTTPService {
    package func refusal(_ response: HTTPResponse, to request: HTTPRequest) -> HTTPResponse { response }
}

extension AdminAPI: HTTPService {}

extension HTTPRequest {
    package func header(_ name: String) -> String? {
        headers.first { $0.name.lowercased() == name.lowercased() }?.value
    }
}

/// What balancers and Prometheus may ask without a token; everything else gets a 404 that tells nothing.
package struct HealthAPI: HTTPService {
    private static let paths: Set<String> = ["/healthz", "/readyz", "/metrics"]

    private let api: AdminAPI

    package init(_ source: any NodeSource) { api = AdminAPI(source, scope: .health) }

    package func refusal(of head: HTTPRequest) -> HTTPResponse? {
        head.method == "GET" && HealthAPI.paths.contains(head.path) ? nil : .text("", status: 404)
    }

    package func answer(_ request: HTTPRequest) async -> HTTPResponse {
        if let refusal = refusal(of: request) { return refusal }
        return await api.answer(request)
    }
}
