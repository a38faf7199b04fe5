internal import FoundationEssentials

package struct HTTPResponse: Sendable {
    package var status: Int
    package var contentType: String
    package var body: [UInt8]
    package var headers: [(name: String, value: String)] = []
    /// Called if the client disconnected before it received the response.
    package var whenLost: (@Sendable () -> Void)?

    package init(status: Int = 200, contentType: String = "text/plain; charset=utf-8", body: [UInt8]) {
        self.status = status
        self.contentType = contentType
        self.body = body
    }

    package static func text(_ text: String, status: Int = 200) -> HTTPResponse {
        HTTPResponse(status: status, body: Array(text.utf8))
    }

    /// Keys are sorted, so the same state gives the same bytes.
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

    /// Nil if the body is not JSON of this type.
    package func decode<Body: Decodable>() -> Body? { try? JSONDecoder().decode(Body.self, from: Data(body)) }
}

/// The body of a response with a status of 400 or more.
package struct ErrorAnswer: Codable, Hashable, Sendable {
    package var error: String
}

/// Thrown by a handler to send an error response.
package struct BadRequest: Error {
    package var status: Int
    package var text: String

    package init(_ text: String, status: Int = 400) {
        self.text = text
        self.status = status
    }

    package var response: HTTPResponse { .error(status, text) }
}
