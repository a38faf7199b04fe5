package import HTTP
internal import Primitives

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
        var response = HTTPResponse.error(status, text)
        if kind == .unavailable { response.headers.append(("Retry-After", "1")) }
        return response
    }
}

extension HTTPResponse {
    /// Shortens a long error, which may quote megabytes of input. Keeps the start (the field name) and the end (the remedy).
    var withShortError: HTTPResponse {
        let kept = 1000
        guard status >= 400, body.count > 2 * kept, let text = (decode() as ErrorAnswer?)?.error,
            text.utf8.count > 2 * kept
        else { return self }
        let end = String(decoding: text.utf8.suffix(kept).drop(while: UTF8.isContinuation), as: UTF8.self)
        return .error(status, "\(text.truncated(toBytes: kept))…\(end)")
    }
}
