internal import CCurl
internal import Glibc
internal import Platform
internal import Primitives

/// A blocking HTTP client on libcurl. It verifies certificates and follows no redirects.
package struct HTTPClient: Sendable {
    package struct Failure: Error, Sendable {
        package enum Kind: Hashable, Sendable {
            case connect(errno: Int32)
            /// The server's certificate cannot be verified.
            case certificate
            /// The server does not speak the URL's protocol.
            case wrongProtocol
            case other
        }

        package var text: String
        package var kind = Kind.other
    }

    /// The time limit for the whole request.
    package var timeout: Duration
    /// A request fails if its response body has more bytes than this.
    package var maximumResponseSize: Int
    /// A file of certificate authorities to trust instead of the system's.
    package var caFile: String?
    /// Connect to this Unix socket instead of the URL's host.
    package var unixSocket: String?
    /// Connect to this `address:port` instead of resolving the URL's host, whose name the certificate must still match.
    package var connectAddress: String?
    package var bearerToken: String?
    package var contentType = "application/json"

    package init(timeout: Duration, maximumResponseSize: Int = .max) {
        self.timeout = timeout
        self.maximumResponseSize = maximumResponseSize
    }

    /// Sends a GET request, or a POST request if there is a body.
    package func send(to url: String, body: [UInt8]? = nil) throws(Failure) -> (status: Int, body: [UInt8]) {
        guard url.hasPrefix(bytes: "https://") || url.hasPrefix(bytes: "http://") else {
            throw Failure(text: "expected an http:// or https:// URL")
        }
        guard let curl = curl_easy_init() else { throw Failure(text: "libcurl cannot be initialized") }
        // libcurl keeps pointers to `transfer`, `headers` and `addresses`, so release them only after `curl_easy_cleanup`.
        let transfer = TransferBuffers(limit: maximumResponseSize)
        let headers = makeCurlList(headerLines(hasBody: body != nil))
        let addresses = makeCurlList(connectAddress.map { ["::\($0)"] } ?? [])
        defer {
            withExtendedLifetime(transfer) { curl_easy_cleanup(curl) }
            curl_slist_free_all(headers)
            curl_slist_free_all(addresses)
        }
        configure(curl, url: url, body: body)
        baton_curl_set_pointer(curl, CURLOPT_HTTPHEADER, headers)
        baton_curl_set_pointer(curl, CURLOPT_CONNECT_TO, addresses)
        transfer.attach(to: curl)
        let code = curl_easy_perform(curl)
        guard code == CURLE_OK else { throw Failure(text: transfer.reason(for: code), kind: kind(of: code, curl)) }
        return (baton_curl_get_long(curl, CURLINFO_RESPONSE_CODE), transfer.body)
    }

    private func kind(of code: CURLcode, _ curl: UnsafeMutableRawPointer) -> Failure.Kind {
        switch code {
        case CURLE_COULDNT_CONNECT: .connect(errno: Int32(baton_curl_get_long(curl, CURLINFO_OS_ERRNO)))
        case CURLE_PEER_FAILED_VERIFICATION, CURLE_SSL_CACERT_BADFILE: .certificate
        case CURLE_SSL_CONNECT_ERROR, CURLE_GOT_NOTHING, CURLE_UNSUPPORTED_PROTOCOL: .wrongProtocol
        default: .other
        }
    }

    private func configure(_ curl: UnsafeMutableRawPointer, url: String, body: [UInt8]?) {
        baton_curl_set_string(curl, CURLOPT_URL, url)
        baton_curl_set_string(curl, CURLOPT_USERAGENT, "baton")
        baton_curl_set_string(curl, CURLOPT_UNIX_SOCKET_PATH, unixSocket)
        baton_curl_set_long(curl, CURLOPT_NOSIGNAL, 1)
        baton_curl_set_long(curl, CURLOPT_TIMEOUT_MS, Int(timeout.milliseconds))
        // A name such as ".." in the path must not select another route.
        baton_curl_set_long(curl, CURLOPT_PATH_AS_IS, 1)
        baton_curl_set_string(curl, CURLOPT_CAINFO, caFile ?? SystemCABundle.file)
        // Without TLS, a proxy named in the environment could read the token.
        if url.hasPrefix(bytes: "http://") { baton_curl_set_string(curl, CURLOPT_PROXY, "") }
        if let body {
            baton_curl_set_long(curl, CURLOPT_POSTFIELDSIZE, body.count)
            // An empty array has no address, and libcurl would then read the body from standard input.
            baton_curl_set_pointer(curl, CURLOPT_COPYPOSTFIELDS, body.isEmpty ? [0] : body)
        }
    }

    private func headerLines(hasBody: Bool) -> [String] {
        // An empty Expect saves the round trip for 100 Continue.
        (hasBody ? ["Content-Type: \(contentType)", "Expect:"] : [])
            + (bearerToken.map { ["Authorization: Bearer \($0)"] } ?? [])
    }

    private func makeCurlList(_ lines: [String]) -> UnsafeMutablePointer<curl_slist>? {
        lines.reduce(nil) { curl_slist_append($0, $1) }
    }
}

/// The buffers that libcurl fills during one request.
private final class TransferBuffers {
    private(set) var body: [UInt8] = []
    private let limit: Int
    // Allocated, because libcurl needs an address that stays valid.
    private let error = UnsafeMutablePointer<CChar>.allocate(capacity: Int(CURL_ERROR_SIZE))

    init(limit: Int) {
        self.limit = limit
        error.pointee = 0
    }

    deinit { error.deallocate() }

    func attach(to curl: UnsafeMutableRawPointer) {
        baton_curl_set_pointer(curl, CURLOPT_ERRORBUFFER, error)
        // Unretained: the caller keeps this object alive until the handle is cleaned up.
        baton_curl_set_pointer(curl, CURLOPT_WRITEDATA, Unmanaged.passUnretained(self).toOpaque())
        baton_curl_set_writer(curl) { bytes, _, count, context in
            guard let context else { return 0 }
            let transfer = Unmanaged<TransferBuffers>.fromOpaque(context).takeUnretainedValue()
            // Returning less than `count` aborts the transfer.
            guard count <= transfer.limit - transfer.body.count else { return 0 }
            transfer.body.append(contentsOf: UnsafeRawBufferPointer(start: bytes, count: count))
            return count
        }
    }

    func reason(for code: CURLcode) -> String {
        if code == CURLE_WRITE_ERROR { return "the response is larger than \(limit) bytes" }
        return String(cString: error.pointee == 0 ? curl_easy_strerror(code) : UnsafePointer(error))
    }
}
