internal import CCurl
internal import CTLS
internal import Glibc
internal import Platform
package import Primitives
internal import Synchronization

/// Sends concurrent POST requests over reused connections, on a thread of its own (libcurl's multi interface). It verifies
/// certificates, follows no redirects and uses no proxy.
// Sendable: the thread alone uses `multi`, apart from `curl_multi_wakeup`, which any thread may call.
package final class HTTPClientPool: @unchecked Sendable {
    package struct Response: Sendable {
        package var status: Int
        package var retryAfter: Duration
    }

    package typealias Outcome = Result<Response, HTTPClient.Failure>

    private let multi = curl_multi_init()
    private let isAddressAllowed: @Sendable (IPAddress) -> Bool
    /// The requests that the thread has not picked up yet; nil once the pool has stopped.
    private let queuedRequests = Mutex<[PostRequest]?>([])
    private let keptConnectionCount = Atomic(1)

    /// - Parameter isAddressAllowed: Whether an IP address is allowed. It is checked after DNS resolution, so host names cannot bypass it.
    package init(isAddressAllowed: @escaping @Sendable (IPAddress) -> Bool) {
        self.isAddressAllowed = isAddressAllowed
        _ = SystemThread("http-client") {
            // Nobody joins the thread, so its stack would otherwise never be freed.
            pthread_detach(pthread_self())
            self.run()
        }
    }

    deinit { curl_multi_cleanup(multi) }

    /// Sends a POST request. The response's body is discarded.
    package func post(to url: String, headers: [String], body: [UInt8], timeout: Duration) async -> Outcome {
        await withCheckedContinuation { continuation in
            let post = PostRequest(
                url, headers, body, timeout: timeout, isAddressAllowed: isAddressAllowed, continuation)
            guard queuedRequests.withLock({ $0?.append(post) != nil }) else { return post.abandon() }
            curl_multi_wakeup(multi)
        }
    }

    /// Sets how many connections stay open for later requests. The others are closed as their requests finish.
    package func keepConnections(_ count: Int) { keptConnectionCount.store(count, ordering: .relaxed) }

    /// Fails the requests in flight, and ends the thread.
    package func stop() {
        for post in queuedRequests.withLock({ $0.take() }) ?? [] { post.abandon() }
        curl_multi_wakeup(multi)
    }

    private func takeQueuedRequests() -> [PostRequest]? {
        queuedRequests.withLock { waiting in
            defer { waiting?.removeAll() }
            return waiting
        }
    }

    private func run() {
        var running: [UnsafeMutableRawPointer?: PostRequest] = [:]
        while let new = takeQueuedRequests() {
            baton_curl_keep_connections(multi, keptConnectionCount.load(ordering: .relaxed))
            for post in new {
                if curl_multi_add_handle(multi, post.handle) == CURLM_OK {
                    running[post.handle] = post
                } else {
                    post.abandon()
                }
            }
            var count: Int32 = 0
            curl_multi_perform(multi, &count)
            // libcurl's message is valid only until the next libcurl call, so copy it with `pointee`.
            while let message = curl_multi_info_read(multi, &count)?.pointee {
                curl_multi_remove_handle(multi, message.easy_handle)
                running.removeValue(forKey: message.easy_handle)?.finish(message.data.result)
            }
            curl_multi_poll(multi, nil, 0, 60_000, nil)
        }
        for (handle, post) in running {
            curl_multi_remove_handle(multi, handle)
            post.abandon()
        }
    }
}

/// One request. libcurl's callbacks get an unretained pointer to this object, which is safe because the object owns the handle.
// Sendable: it is handed to the pool's thread, which alone uses it afterwards.
private final class PostRequest: @unchecked Sendable {
    let handle = curl_easy_init()
    private let headers: UnsafeMutablePointer<curl_slist>?
    private let isAddressAllowed: @Sendable (IPAddress) -> Bool
    private let continuation: CheckedContinuation<HTTPClientPool.Outcome, Never>
    private var blockedAddress: IPAddress?

    init(
        _ url: String, _ lines: [String], _ body: [UInt8], timeout: Duration,
        isAddressAllowed: @escaping @Sendable (IPAddress) -> Bool,
        _ continuation: CheckedContinuation<HTTPClientPool.Outcome, Never>
    ) {
        // An empty Expect saves the round trip for 100 Continue.
        headers = (lines + ["Expect:"]).reduce(nil) { curl_slist_append($0, $1) }
        (self.isAddressAllowed, self.continuation) = (isAddressAllowed, continuation)
        baton_curl_set_string(handle, CURLOPT_URL, url)
        baton_curl_set_string(handle, CURLOPT_USERAGENT, "baton")
        baton_curl_set_string(handle, CURLOPT_PROXY, "")
        trustSystemAuthorities()
        baton_curl_set_long(handle, CURLOPT_NOSIGNAL, 1)
        baton_curl_set_long(handle, CURLOPT_TIMEOUT_MS, Int(timeout.milliseconds))
        baton_curl_set_pointer(handle, CURLOPT_HTTPHEADER, headers)
        baton_curl_set_long(handle, CURLOPT_POSTFIELDSIZE, body.count)
        // An empty array has no address, and libcurl would then read the body from standard input.
        baton_curl_set_pointer(handle, CURLOPT_COPYPOSTFIELDS, body.isEmpty ? [0] : body)
        baton_curl_set_writer(handle) { _, _, count, _ in count }
        baton_curl_set_pointer(handle, CURLOPT_OPENSOCKETDATA, Unmanaged.passUnretained(self).toOpaque())
        baton_curl_set_opener(handle) { context, _, address in
            guard let context, let address else { return -1 }
            return Unmanaged<PostRequest>.fromOpaque(context).takeUnretainedValue().openSocket(address)
        }
    }

    deinit {
        curl_easy_cleanup(handle)
        curl_slist_free_all(headers)
    }

    /// Parsing the bundle costs ten times as much as a handshake, so connections share the result for a minute.
    private func trustSystemAuthorities() {
        baton_curl_set_string(handle, CURLOPT_CAINFO, SystemCABundle.file)
        baton_curl_cache_authorities(handle, 60) { _, context, directory in
            // OpenSSL reads the directory's files on demand, and ignores a directory that it already has.
            let path = directory?.assumingMemoryBound(to: CChar.self)
            return SSL_CTX_load_verify_dir(OpaquePointer(context), path) == 1 ? CURLE_OK : CURLE_SSL_CACERT_BADFILE
        }
    }

    private func openSocket(_ target: UnsafeMutablePointer<curl_sockaddr>) -> Int32 {
        guard let offset = MemoryLayout<curl_sockaddr>.offset(of: \.addr) else { return -1 }
        // The field is declared as a `sockaddr`, but libcurl stores the full, possibly longer, IPv4 or IPv6 address there.
        let raw = UnsafeRawPointer(target) + offset
        let address =
            target.pointee.family == AF_INET
            ? IPAddress.v4(UInt32(bigEndian: raw.loadUnaligned(as: sockaddr_in.self).sin_addr.s_addr))
            : IPAddress(raw.loadUnaligned(as: sockaddr_in6.self).sin6_addr)
        guard isAddressAllowed(address) else {
            blockedAddress = address
            return -1
        }
        return socket(
            target.pointee.family, target.pointee.socktype | Int32(SOCK_CLOEXEC.rawValue), target.pointee.protocol)
    }

    func finish(_ code: CURLcode) {
        guard code == CURLE_OK else {
            let reason = String(cString: curl_easy_strerror(code))
            let text =
                code == CURLE_COULDNT_CONNECT
                ? blockedAddress.map { "\($0) is not a public address" } ?? reason : reason
            return continuation.resume(returning: .failure(HTTPClient.Failure(text: text)))
        }
        let status = baton_curl_get_long(handle, CURLINFO_RESPONSE_CODE)
        let retryAfter = Duration.seconds(min(max(0, baton_curl_retry_after(handle)), 86_400))
        continuation.resume(returning: .success(HTTPClientPool.Response(status: status, retryAfter: retryAfter)))
    }

    func abandon() { continuation.resume(returning: .failure(HTTPClient.Failure(text: "the request was abandoned"))) }
}
