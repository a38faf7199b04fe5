package import HTTP

/// An endpoint with its handler. `Context` is the state that is passed to the handler.
package struct HTTPRoute<Context: Sendable>: Sendable {
    typealias Handler = @Sendable (Context, RoutedRequest) async throws -> HTTPResponse

    package let endpoint: EndpointDescription
    /// Decodes a body or query, and returns the handler for it.
    let decodeAndMakeHandler: @Sendable (JSONBody, [(name: String, value: String)]) throws -> Handler

    package static func bind<Request, Response: Encodable & Sendable>(
        _ endpoint: Endpoint<Request, Response>,
        _ handler: @escaping @Sendable (Context, RoutedRequest, Request) async throws -> Response
    ) -> Self {
        Self(endpoint.description) { .json(try await handler($0, $1, $2)) }
    }

    /// Binds a handler that does not use the body.
    package static func bind<Request, Response: Encodable & Sendable>(
        _ endpoint: Endpoint<Request, Response>,
        _ handler: @escaping @Sendable (Context, RoutedRequest) async throws -> Response
    ) -> Self {
        Self(endpoint.description) { (context, request, _: Request) in .json(try await handler(context, request)) }
    }

    /// Binds a handler that builds the HTTP response itself.
    package static func bindRaw<Request, Response>(
        _ endpoint: Endpoint<Request, Response>,
        _ handler: @escaping @Sendable (Context, RoutedRequest, Request) async throws -> HTTPResponse
    ) -> Self {
        Self(endpoint.description, handler)
    }

    private init<Request: EndpointRequest>(
        _ endpoint: EndpointDescription,
        _ handler: @escaping @Sendable (Context, RoutedRequest, Request) async throws -> HTTPResponse
    ) {
        self.endpoint = endpoint
        decodeAndMakeHandler = { json, query in
            let body = try Request(body: json, query: query)
            return { try await handler($0, $1, body) }
        }
    }
}
