internal import CMicroHTTPD
internal import Synchronization

/// One request while it arrives, and its response once it is made.
final class HTTPExchange: Sendable {
    private struct Contents {
        var request: HTTPRequest
        var isTooLarge = false
        var isAuthenticated = false
        var isBodyUnread = false
        var response: HTTPResponse?
    }

    private let contents: Mutex<Contents>
    private let maximumBody: Int
    /// From `Content-Length`; 0 without it.
    private let declaredLength: UInt64
    /// In place of the request's `body`, on servers that store large bodies on disk.
    private let spool: BodySpool?

    /// On the daemon's thread, with the request's head.
    init(method: String, path: String, _ connection: OpaquePointer, _ options: HTTPServer.Options) {
        maximumBody = options.maximumBody
        declaredLength =
            MHD_lookup_connection_value(connection, .HEADER_KIND, "Content-Length")
            .flatMap { UInt64(String(cString: $0)) } ?? 0
        // HEAD is GET of which the daemon sends only the head.
        var request = HTTPRequest(method: method == "HEAD" ? "GET" : method, path: path)
        request.isHead = method == "HEAD"
        request.isTLS = options.tls != nil
        withUnsafeMutablePointer(to: &request) { pointer in
            _ = MHD_get_connection_values(connection, .GET_ARGUMENT_KIND, addArgument, pointer)
        }
        if let header = MHD_lookup_connection_value(connection, .HEADER_KIND, "Authorization") {
            let words = String(cString: header).split(separator: " ")
            if words.count == 2, words[0].lowercased() == "bearer" { request.bearer = Array(words[1].utf8) }
        }
        if options.wantsHeaders {
            withUnsafeMutablePointer(to: &request) { pointer in
                _ = MHD_get_connection_values(connection, .HEADER_KIND, addHeader, pointer)
            }
            request.socket = baton_http_socket(connection)
            request.client = clientAddress(of: connection)
        }
        let isCompressed = request.header("Content-Encoding")?.lowercased() == "gzip"
        spool = options.spoolDirectory.map {
            BodySpool(in: $0, limit: options.maximumBody, isCompressed: isCompressed)
        }
        contents = Mutex(Contents(request: request))
    }

    var request: HTTPRequest { contents.withLock { $0.request } }
    var response: HTTPResponse? { contents.withLock { $0.response } }

    var isAuthenticated: Bool {
        get { contents.withLock { $0.isAuthenticated } }
        set { contents.withLock { $0.isAuthenticated = newValue } }
    }

    /// Whether the response was sent without reading the body.
    var isBodyUnread: Bool {
        get { contents.withLock { $0.isBodyUnread } }
        set { contents.withLock { $0.isBodyUnread = newValue } }
    }

    /// The error if `Content-Length` alone exceeds the limit.
    var lengthError: BadRequest? { declaredLength > maximumBody ? tooLarge : nil }

    private var tooLarge: BadRequest { BadRequest("the request is larger than \(maximumBody) bytes", status: 413) }

    /// Call it when the body is complete. Returns the reason if it is rejected.
    func finishBody() -> BadRequest? {
        contents.withLock { contents in
            if contents.isTooLarge { return tooLarge }
            guard let spool else { return nil }
            contents.request.spooled = spool.finish()
            contents.request.compressedBodyHash = spool.finishCompressedHash()
            return spool.refusal.map { BadRequest($0.text, status: $0.status) }
        }
    }

    func append(_ bytes: UnsafeRawBufferPointer) {
        // The body of a rejected request is read and discarded, so that the client receives the response.
        if contents.withLock({ $0.response != nil }) { return }
        if let spool { return spool.append(bytes) }
        contents.withLock { contents in
            if contents.request.body.count + bytes.count > maximumBody {
                contents.isTooLarge = true
                contents.request.body = []
            }
            if !contents.isTooLarge { contents.request.body.append(contentsOf: bytes) }
        }
    }

    func answer(with response: HTTPResponse) { contents.withLock { $0.response = response } }
}

/// Empty on a Unix socket.
func clientAddress(of connection: OpaquePointer) -> String {
    var text = [CChar](repeating: 0, count: 64)
    guard baton_http_client(connection, &text, text.count) != 0 else { return "" }
    return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}

private func addArgument(
    _ context: UnsafeMutableRawPointer?, _ kind: MHD_ValueKind, _ key: UnsafePointer<CChar>?,
    _ value: UnsafePointer<CChar>?
) -> MHD_Result {
    guard let request = context?.assumingMemoryBound(to: HTTPRequest.self), let key else { return .NO }
    guard request.pointee.query.count < 10_000 else { return .NO }
    request.pointee.query.append((String(cString: key), value.map { String(cString: $0) } ?? ""))
    return .YES
}

private func addHeader(
    _ context: UnsafeMutableRawPointer?, _ kind: MHD_ValueKind, _ key: UnsafePointer<CChar>?,
    _ value: UnsafePointer<CChar>?
) -> MHD_Result {
    guard let request = context?.assumingMemoryBound(to: HTTPRequest.self), let key else { return .NO }
    guard request.pointee.headers.count < 200 else { return .NO }
    request.pointee.headers.append((String(cString: key), value.map { String(cString: $0) } ?? ""))
    return .YES
}
