internal import FoundationEssentials

package struct HTTPResponse: Sendable {
    package var status: Int
    package var contentType: String
    package var body: [UInt8]
    package var headers: [(name: String, value: String)] = []
    /// Called if the client disconnected before it received the response.
    package var whenClientDisconnects: (@Sendable () -> Void)?
    package var closesConnection = false
    /// True for the response to a load balancer's check. Status 200 tells the balancer to send clients here.
    var isReadinessCheck = false

    package init(status: Int = 200, contentType: String = "text/plain; charset=utf-8", body: [UInt8]) {
        self.status = status
        self.contentType = contentType
        self.body = body
    }

    package static func text(_ text: String, status: Int = 200) -> HTTPResponse {
        HTTPResponse(status: status, body: Array(text.utf8))
    }

    /// The response to a load balancer's check. A drain waits until the balancer has received a status other than 200.
    package static func readiness(_ text: String, status: Int) -> HTTPResponse {
        var response = HTTPResponse.text(text, status: status)
        response.isReadinessCheck = true
        return response
    }

    /// A JSON response. Keys are sorted, so equal values give the same bytes.
    package static func json(_ value: some Encodable, status: Int = 200) -> HTTPResponse {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do {
            let body = Array(try encoder.encode(value)) + [0x0a]
            return HTTPResponse(status: status, contentType: "application/json", body: body)
        } catch {
            return .text("the response cannot be encoded as JSON: \(error)\n", status: 500)
        }
    }

    package static func error(_ status: Int, _ text: String) -> HTTPResponse {
        json(ErrorAnswer(error: text), status: status)
    }

    /// Decodes the body as JSON; nil if it does not match the type.
    package func decode<Body: Decodable>() -> Body? { try? JSONDecoder().decode(Body.self, from: Data(body)) }
}

/// The body of a response with a status of 400 or more.
package struct ErrorAnswer: Codable, Hashable, Sendable {
    package var error: String
}

/// An error that a route's handler throws to send this response. Any other error gives status 500.
package protocol HTTPError: Error {
    var response: HTTPResponse { get }
}

package struct BadRequest: HTTPError {
    package var status: Int
    package var text: String

    package init(_ text: String, status: Int = 400) {
        self.text = text
        self.status = status
    }

    package var response: HTTPResponse { .error(status, text) }
}
