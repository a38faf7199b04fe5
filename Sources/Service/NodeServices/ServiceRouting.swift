internal import FoundationEssentials
package import HTTP
package import MailAPI
internal import Primitives

// Helpers that the route tables of both HTTP APIs use to call a service.

extension RouteTable {
    /// Rejects a request that exceeds `RequestLimits`, and otherwise routes it.
    ///
    /// - Parameter check: Throws to reject the request, or returns the warnings to add to a successful response.
    package func respondWithinLimits(
        to request: HTTPRequest, from caller: Caller, in context: Context,
        check: () throws(ServiceError) -> [String] = { [] }
    ) async
        -> HTTPResponse
    {
        let warnings: [String]
        do throws(ServiceError) {
            // Peers are exempt from the query limits, because they put long lists of ids into one parameter.
            if case .user = caller { try RequestLimits.checkQuery(of: request) }
            try RequestLimits.checkBody(of: request)
            warnings = try check()
        } catch {
            return error.response.withShortError
        }
        var response = await respond(to: request, from: caller, in: context).withShortError
        if !warnings.isEmpty, response.status < 300, response.body.starts(with: #"{""#.utf8) {
            response.body.insert(
                contentsOf: Array(#""fieldWarnings":"#.utf8) + JSON.texts(warnings).bytes + [0x2c], at: 1)
        }
        return response
    }
}

extension ServiceError: HTTPError {
    package var response: HTTPResponse {
        let status =
            switch kind {
            case .invalid: 400
            case .forbidden: 403
            case .notFound: 404
            case .conflict: 409
            case .tooLarge: 413
            case .rateLimited: 429
            case .failed: 500
            case .peerFailed: 502
            case .unavailable: 503
            }
        return .error(status, text)
    }
}

extension Caller {
    package init(of request: HTTPRequest, origin: String?) {
        let (name, reason) = request.attribution
        self.init(name: name, reason: reason, origin: origin, action: request.auditAction)
    }
}

extension HTTPResponse {
    /// Shortens a long error, which may quote megabytes of input. Keeps the start (the field name) and the end (the remedy).
    fileprivate var withShortError: HTTPResponse {
        let kept = 1000
        guard status >= 400, body.count > 2 * kept, let text = (decode() as ErrorAnswer?)?.error,
            text.utf8.count > 2 * kept
        else { return self }
        let end = String(decoding: text.utf8.suffix(kept).drop(while: UTF8.isContinuation), as: UTF8.self)
        return .error(status, "\(text.truncated(toBytes: kept))…\(end)")
    }
}

extension HTTPRequest {
    /// The authenticated user, or on the Unix socket the name that the request claims.
    package func person(_ claimed: String?) -> String { user ?? claimed ?? "admin" }

    package var attribution: (by: String, reason: String) {
        let fields = try? JSONDecoder().decode(Attribution.self, from: Data(body))
        return (person(fields?.by), fields?.reason ?? "")
    }

    package func limit(otherwise: Int) throws(ServiceError) -> Int {
        let text = value("limit") ?? "\(otherwise)"
        guard let limit = Int(text) else { throw ServiceError("limit: expected a number, got \(text)") }
        return min(max(1, limit), RequestLimits.listed)
    }

    /// - Parameter example: A sample body for the error message, in case the request's body cannot be decoded.
    package func json<Body: Decodable>(like example: String) throws(ServiceError) -> Body {
        do { return try JSONDecoder().decode(Body.self, from: Data(body)) } catch {
            throw ServiceError((fieldProblem(error).map { $0 + "; " } ?? "") + "expected JSON such as \(example)")
        }
    }

    private func fieldProblem(_ error: any Error) -> String? {
        func name(_ path: [any CodingKey]) -> String {
            String(path.map { key in key.intValue.map { "[\($0)]" } ?? ".\(key.stringValue)" }.joined().dropFirst())
        }
        switch error as? DecodingError {
        case .keyNotFound(let key, let context): return "\(name(context.codingPath + [key])): missing"
        case .typeMismatch(let type, let context), .valueNotFound(let type, let context):
            let words = ["String": "a string", "Bool": "true or false", "Array": "a list", "Dictionary": "an object"]
            let expected = words[String("\(type)".prefix { $0 != "<" })] ?? "a number"
            return context.codingPath.isEmpty ? nil : "\(name(context.codingPath)): must be \(expected)"
        case .dataCorrupted(let context) where !context.codingPath.isEmpty:
            return "\(name(context.codingPath)): invalid value"
        default:
            // The decoder does not say which number it could not convert.
            let fields = (try? JSONDecoder().decode([String: AnyNumber].self, from: Data(body))) ?? [:]
            return fields.filter(\.value.isUnfit).keys.min().map { "\($0): must be a whole number from 0" }
        }
    }

    /// Reads a JSON body, and rejects fields that `read` does not consume: a misspelt one could send mail to the wrong people.
    package func fields<Value>(_ read: (inout ObjectReader) throws(RequestError) -> Value) throws(ServiceError) -> Value
    {
        do throws(RequestError) {
            var fields = try ObjectReader(json: body)
            fields.ignore("by", "reason")
            let value = try read(&fields)
            try fields.end()
            return value
        } catch {
            throw ServiceError(error)
        }
    }
}

private struct AnyNumber: Decodable {
    let isUnfit: Bool

    init(from decoder: any Decoder) {
        isUnfit = (try? Double(from: decoder)).map { Int(exactly: $0) ?? -1 < 0 } ?? false
    }
}

/// The fields `by` and `reason` of a body. They are decoded separately, so that an invalid other field does not hide them.
private struct Attribution: Decodable {
    private enum Key: CodingKey { case by, reason }

    let by, reason: String?

    init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: Key.self)
        by = try? fields.decode(String.self, forKey: .by)
        reason = try? fields.decode(String.self, forKey: .reason)
    }
}
