internal import FoundationEssentials
package import Primitives

package struct MailAPIRequest: Sendable {
    package var method: String
    /// The percent-decoded path, without the query.
    package var path: String
    package var query: [(name: String, value: String)]
    package var headers: [(name: String, value: String)]
    package var body: RequestBody
    package var receivedAt: WallTime
    package var clientAddress = ""
    /// The limit for each composed message, in bytes.
    package var maximumMessageSize = 50 << 20
    /// The SHA-256 of the body as it was sent, if `body` was decompressed.
    package var compressedBodyHash: [UInt8]?
    package var templates: TemplateLibrary?

    package init(
        method: String, path: String, query: [(name: String, value: String)] = [],
        headers: [(name: String, value: String)] = [], body: RequestBody = RequestBody([]), receivedAt: WallTime
    ) {
        self.method = method
        self.path = path
        self.query = query
        self.headers = headers
        self.body = body
        self.receivedAt = receivedAt
    }

    package func header(_ name: String) -> String? {
        headers.first { header in
            header.name.utf8.count == name.utf8.count
                && zip(header.name.utf8, name.utf8).allSatisfy { $0 | 0x20 == $1 | 0x20 }
        }?.value
    }

    /// Whether the request has an `Idempotency-Key`, which the application chose and may reuse for another request.
    package var hasExplicitIdempotencyKey: Bool { header("Idempotency-Key") != nil }

    /// The key by which a retry of this request is recognised; nil if the request has none.
    package func idempotencyKey(_ credentials: Credentials) throws(RequestError) -> String? {
        if let key = header("Idempotency-Key") {
            guard (1...256).contains(key.utf8.count) else {
                throw RequestError(.malformed, "Idempotency-Key", "expected 1 to 256 characters")
            }
            return "key \(key)"
        }
        if let id = header("amz-sdk-invocation-id") ?? header("aws-sdk-invocation-id") { return "invocation \(id)" }
        // Some SES clients retry with exactly the same bytes, so the signature identifies the request.
        if case .signature(let signature) = credentials { return "signature \(signature.signature)" }
        return nil
    }
}

package struct MailAPIAnswer: Sendable {
    package var status: Int
    package var contentType = "application/json"
    package var headers: [(name: String, value: String)] = []
    package var body: [UInt8]

    init(status: Int, headers: [(name: String, value: String)] = [], body: [UInt8] = []) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    init(status: Int, _ value: some Encodable) {
        self.init(status: status)
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        // Encoding cannot fail, because responses contain only strings and numbers.
        body = (try? encoder.encode(value)).map { Array($0) } ?? []
    }

    /// A JSON response that preserves the order of object members, as event payloads do.
    static func json(_ value: JSON) -> MailAPIAnswer { MailAPIAnswer(status: 200, body: value.bytes) }

    /// A response with members sorted by name, like the responses that are encoded from `Encodable` types.
    static func object(_ value: JSON, status: Int = 200) -> MailAPIAnswer {
        MailAPIAnswer(status: status, body: value.sortedBytes)
    }

    static func list(_ items: [JSON]) -> MailAPIAnswer { object(.list(items)) }

    /// Adds the error headers that all APIs have in common, such as `Retry-After`.
    func addingErrorHeaders(_ error: RequestError, now: WallTime) -> MailAPIAnswer {
        var answer = self
        switch error.kind {
        case .tooFast(let seconds?):
            answer.headers.append(("Retry-After", "\(seconds)"))
            answer.headers.append(("X-RateLimit-Reset", "\(now.milliseconds / 1000 + Int64(seconds))"))
        case .notNow:
            answer.headers.append(("Retry-After", "1"))
            // Closing the connection lets the retry reach another node.
            answer.headers.append(("Connection", "close"))
        // A 405 response must list the allowed methods (RFC 9110 §15.5.6).
        case .wrongMethod(let allowed): answer.headers.append(("Allow", allowed))
        default: break
        }
        return answer
    }
}
