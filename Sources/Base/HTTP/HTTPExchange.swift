internal import CMicroHTTPD
internal import Primitives
internal import Synchronization

/// The state of one HTTP request: the data received so far, and later its response.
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
    /// The value of `Content-Length`; 0 if the field is absent.
    private let declaredLength: UInt64
    /// Collects the body instead of `request.body`, on servers that store large bodies on disk.
    private let spool: BodySpool?

    /// Called on libmicrohttpd's thread once the request's header has arrived.
    init(method: String, path: String, _ connection: OpaquePointer, _ options: HTTPServer.Options) {
        let limit = options.maximumBody * (options.bodyLimitMultipliers[path.split(bytes: "/").first ?? ""] ?? 1)
        maximumBody = limit
        declaredLength =
            MHD_lookup_connection_value(connection, .HEADER_KIND, "Content-Length")
            .flatMap { UInt64(String(cString: $0)) } ?? 0
        // Handle HEAD as GET. libmicrohttpd omits the response body.
        var request = HTTPRequest(method: method == "HEAD" ? "GET" : method, path: path)
        request.isHead = method == "HEAD"
        request.isTLS = options.tls != nil
        withUnsafeMutablePointer(to: &request.query) { pointer in
            _ = MHD_get_connection_values(connection, .GET_ARGUMENT_KIND, collectNameValuePair, pointer)
        }
        if let header = MHD_lookup_connection_value(connection, .HEADER_KIND, "Authorization") {
            let words = String(cString: header).split(separator: " ")
            if words.count == 2, words[0].lowercased() == "bearer" { request.bearerToken = Array(words[1].utf8) }
        }
        if options.wantsHeaders {
            withUnsafeMutablePointer(to: &request.headers) { pointer in
                _ = MHD_get_connection_values(connection, .HEADER_KIND, collectNameValuePair, pointer)
            }
            request.socket = baton_http_socket(connection)
            request.clientAddress = clientAddress(of: connection)
            // A listener on [::] sees an IPv4 client as ::ffff:192.0.2.1, which no IPv4 network would contain.
            if !options.trustedProxies.isEmpty || request.clientAddress.hasPrefix(bytes: "::ffff:") {
                request.clientAddress = request.clientAddress(behind: options.trustedProxies)
            }
        }
        let isCompressed = request.header("Content-Encoding")?.lowercased() == "gzip"
        spool = options.spoolDirectory.map { BodySpool(in: $0, limit: limit, isCompressed: isCompressed) }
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
    var lengthError: BadRequest? { declaredLength > maximumBody ? bodyTooLargeError : nil }

    private var bodyTooLargeError: BadRequest {
        BadRequest("the request is larger than \(maximumBody) bytes", status: 413)
    }

    /// Call this when the body is complete. Returns the error if the body is rejected.
    func finishBody() -> BadRequest? {
        contents.withLock { contents in
            if contents.isTooLarge { return bodyTooLargeError }
            guard let spool else { return nil }
            contents.request.spooledBody = spool.finish()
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

/// The client's IP address; empty on a Unix socket.
func clientAddress(of connection: OpaquePointer) -> String {
    var text = [CChar](repeating: 0, count: 64)
    guard baton_http_client(connection, &text, text.count) != 0 else { return "" }
    return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}

// Appends a query argument or header field. libmicrohttpd's memory limit per connection bounds their number.
private func collectNameValuePair(
    _ context: UnsafeMutableRawPointer?, _ kind: MHD_ValueKind, _ key: UnsafePointer<CChar>?,
    _ value: UnsafePointer<CChar>?
) -> MHD_Result {
    guard let pairs = context?.assumingMemoryBound(to: [(name: String, value: String)].self), let key else {
        return .NO
    }
    pairs.pointee.append((String(cString: key), value.map { String(cString: $0) } ?? ""))
    return .YES
}
