/// Handles the requests of one listener.
package protocol HTTPService: Sendable {
    /// Rejects a request before its body is read, or returns nil. Runs on the server's thread, so it must not block.
    func refusal(of head: HTTPRequest) -> HTTPResponse?
    /// Whether the request's head has valid credentials. A full server evicts unauthenticated connections. Must not block.
    func isAuthenticated(_ head: HTTPRequest) -> Bool
    /// Answers a complete request without a task, or returns nil. Runs on the server's thread, so it must not block.
    func immediateAnswer(to request: HTTPRequest) -> HTTPResponse?
    func answer(_ request: HTTPRequest) async -> HTTPResponse
    /// Formats an error that the server itself detected, such as an oversized body.
    func response(for error: BadRequest, to request: HTTPRequest) -> HTTPResponse
}

extension HTTPService {
    package func isAuthenticated(_ head: HTTPRequest) -> Bool { false }

    package func immediateAnswer(to request: HTTPRequest) -> HTTPResponse? { nil }

    package func response(for error: BadRequest, to request: HTTPRequest) -> HTTPResponse { error.response }
}
