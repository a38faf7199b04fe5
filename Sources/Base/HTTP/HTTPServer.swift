internal import CMicroHTTPD
internal import EventLoop
internal import Glibc
internal import Platform
package import Primitives
internal import Synchronization

/// One listening socket, served by libmicrohttpd.
///
/// The library's server (the "daemon") does only I/O on its thread. Once a request is complete, its connection is suspended while
/// a task runs the service, then resumed to send the response. Slow or numerous clients therefore cannot delay mail.
package final class HTTPServer: Sendable {
    /// A certificate chain and its private key, in PEM format.
    package struct Certificate: Hashable, Sendable {
        var chain: String
        var key: String
        var loaded: LoadedCertificate?
    }

    package struct Options: Hashable, Sendable {
        /// The limit on a request body, in bytes. The default fits a bulk action with many IDs.
        package var maximumBody = 4 << 20
        /// Factors for `maximumBody`, keyed by the first segment of the request's path.
        package var bodyLimitMultipliers: [String: Int] = [:]
        /// The limit on connections per IP address, so that one client cannot evict the connections of others; 0 for no limit.
        package var maximumConnectionsPerAddress: UInt32 = 0
        /// Whether the service needs header fields and the client's address.
        package var wantsHeaders = false
        /// Proxies that are trusted to report the client's address in `X-Forwarded-For`.
        package var trustedProxies: [AddressRange] = []
        package var maximumConnections: UInt32 = 256
        /// Where large bodies are stored while they arrive; nil keeps all in memory.
        package var spoolDirectory: String?
        /// Nil for plain HTTP.
        package var tls: Certificate?

        package init() {}

        /// Enables TLS if both files are given.
        ///
        /// - Parameter section: The configuration section, for error messages.
        package mutating func readCertificate(
            _ certificate: String?, _ key: String?, _ section: String
        ) throws(HTTPServerError) {
            guard let certificate, let key else { return }
            func read(_ file: String, _ name: String) throws(HTTPServerError) -> String {
                guard let bytes = SmallFile.read(file) else {
                    throw HTTPServerError(
                        text: "\(section).\(name): \(file) cannot be read, or is larger than \(SmallFile.limit) bytes")
                }
                return String(decoding: bytes, as: UTF8.self)
            }
            let loaded = LoadedCertificate(CertificateFiles(certificate: certificate, key: key))
            tls = Certificate(
                chain: try read(certificate, "certificateFile"), key: try read(key, "privateKeyFile"), loaded: loaded)
        }
    }

    private static let idleTimeoutSeconds: UInt32 = 30
    private static let bytesPerConnection = 32 << 10

    let listener: HTTPListener
    package let clients: HTTPClientTracker
    fileprivate let service: any HTTPService
    private let optionsAndCredentials: Mutex<(options: Options, credentials: TLSCredentials?)>
    private let connections: Mutex<ConnectionTable>
    private let state = Mutex(State())

    private struct State {
        var daemon: DaemonPointer?
        /// The listening socket, after `endListening` has taken it back from libmicrohttpd.
        var quiescedSocket: Int32?
        var inFlightRequestCount = 0
        /// Resumed when the last request is answered.
        var stopContinuation: CheckedContinuation<Void, Never>?
        var isStopping = false
    }

    var options: Options { optionsAndCredentials.withLock { $0.options } }

    /// Changes the limit on request bodies, starting with the next request.
    package func limitBody(to bytes: Int) { optionsAndCredentials.withLock { $0.options.maximumBody = bytes } }

    /// Prepares a change of the certificate, body limit or proxies, which needs no new server. Nil if any other option differs.
    func prepareUpdate(to new: Options) throws(HTTPServerError) -> PreparedChange? {
        var old = options
        guard (old.tls == nil) == (new.tls == nil) else { return nil }
        (old.tls, old.maximumBody, old.trustedProxies) = (new.tls, new.maximumBody, new.trustedProxies)
        guard old == new else { return nil }
        let credentials = try new.tls.map(TLSCredentials.init)
        return PreparedChange(
            commit: { [self] in optionsAndCredentials.withLock { $0 = (new, credentials) } }, cancel: {})
    }

    /// Rereads the certificate if it comes from these files. A concurrent configuration reload takes precedence.
    func reloadCertificate(_ files: CertificateFiles) throws(HTTPServerError) {
        var new = options
        guard let old = new.tls, old.loaded?.files == files else { return }
        try new.readCertificate(files.certificate, files.key, String(clients.listenerName.prefix { $0 != "." }))
        let credentials = try new.tls.map(TLSCredentials.init)
        // `loaded` is nil if the files were being rewritten. Keep the old certificate then, so that its files are still watched.
        guard new.tls?.loaded != nil else { return }
        optionsAndCredentials.withLock {
            if $0.options.tls == old { ($0.options.tls, $0.credentials) = (new.tls, credentials) }
        }
    }

    /// The bound port of a TCP listener, which the system chose if 0 was configured.
    package var port: UInt16 { listener.port }

    /// Takes over the listener and serves until `stop`.
    package init(
        _ listener: HTTPListener, _ service: any HTTPService, _ options: Options = Options(),
        clients: HTTPClientTracker = HTTPClientTracker(listenerName: "")
    ) throws(HTTPServerError) {
        self.clients = clients
        self.listener = listener
        self.service = service
        optionsAndCredentials = Mutex((options, nil))
        connections = Mutex(
            ConnectionTable(
                limit: Int(options.maximumConnections), limitPerAddress: Int(options.maximumConnectionsPerAddress)))
        // The daemon keeps this object alive until `stop` has ended its thread.
        let context = Unmanaged.passRetained(self).toOpaque()
        let limits = baton_http_limits(
            connections: options.maximumConnections, idle_seconds: HTTPServer.idleTimeoutSeconds,
            connection_memory: HTTPServer.bytesPerConnection)
        guard
            let daemon = baton_http_start(
                listener.descriptor, limits, options.tls?.chain, options.tls?.key, handle, handleRequestCompleted,
                handleConnectionOpenOrClose, context)
        else {
            Unmanaged<HTTPServer>.fromOpaque(context).release()
            close(listener.descriptor)
            // libmicrohttpd does not say what is wrong with a certificate.
            let reason =
                options.tls == nil ? String(cString: strerror(errno)) : "its certificate and private key cannot be used"
            throw HTTPServerError(text: "the HTTP server cannot start: \(reason)")
        }
        state.withLock { $0.daemon = DaemonPointer(pointer: daemon) }
    }

    /// A duplicate of the socket, for the server that replaces this one; nil if no descriptor is available.
    var duplicateListener: HTTPListener? {
        let copy = fcntl(listener.descriptor, F_DUPFD_CLOEXEC, 3)
        return copy < 0 ? nil : HTTPListener(descriptor: copy, port: listener.port, socketPath: listener.socketPath)
    }

    /// Stops accepting connections; requests in flight continue until `stop`. Do not use it on a socket shared with another server.
    func endListening() {
        guard let daemon = state.withLock({ $0.isStopping || $0.quiescedSocket != nil ? nil : $0.daemon }) else {
            return
        }
        let descriptor = MHD_quiesce_daemon(daemon.pointer)
        shutdown(descriptor, Int32(SHUT_RDWR))
        state.withLock { $0.quiescedSocket = descriptor }
    }

    /// Stops accepting connections, completes the requests in flight, then ends the daemon's thread. Call it once.
    package func stop() async {
        guard let daemon = state.withLock({ $0.isStopping ? nil : $0.daemon }) else { return }
        // Wait for requests in flight: libmicrohttpd must not be stopped with a suspended connection ('MHD_suspend_connection').
        let descriptor = state.withLock { $0.quiescedSocket } ?? MHD_quiesce_daemon(daemon.pointer)
        await withCheckedContinuation { continuation in
            let isIdle = state.withLock { state in
                state.isStopping = true
                if state.inFlightRequestCount > 0 { state.stopContinuation = continuation }
                return state.inFlightRequestCount == 0
            }
            if isIdle { continuation.resume() }
        }
        MHD_stop_daemon(daemon.pointer)
        if descriptor >= 0 { close(descriptor) }
        if let path = listener.socketPath { unlink(path) }
        Unmanaged.passUnretained(self).release()
    }

    /// Called on the daemon's thread before the TLS handshake. Keep the returned credentials until the connection is closed.
    fileprivate func registerConnection(_ connection: OpaquePointer) -> TLSCredentials? {
        let (socket, address) = (baton_http_socket(connection), clientAddress(of: connection))
        clients.recordOpened(Int(bitPattern: connection), socket: socket, address: address)
        evict(connections.withLock { $0.add(Int(bitPattern: connection), socket: socket, address: address) })
        // Nil until the first reload. Until then, connections use the certificate that the daemon was started with.
        let credentials = optionsAndCredentials.withLock { $0.credentials }
        credentials?.use(on: connection)
        return credentials
    }

    fileprivate func unregisterConnection(_ connection: OpaquePointer) {
        clients.recordClosed(Int(bitPattern: connection))
        connections.withLock { $0.remove(Int(bitPattern: connection)) }
    }

    fileprivate func recordActivity(_ connection: OpaquePointer, isProtected: Bool) {
        evict(connections.withLock { $0.recordActivity(Int(bitPattern: connection), isProtected: isProtected) })
    }

    /// Shuts a connection down. The descriptor is still valid, because only libmicrohttpd closes it, and has not done so yet.
    private func evict(_ socket: Int32?) {
        if let socket { shutdown(socket, Int32(SHUT_RDWR)) }
    }

    /// Starts a task that handles a complete request. Called on the daemon's thread. Returns false if the server is
    /// stopping.
    fileprivate func startHandling(_ exchange: HTTPExchange, on connection: OpaquePointer) -> Bool {
        let mayBegin = state.withLock { state in
            guard !state.isStopping else { return false }
            state.inFlightRequestCount += 1
            return true
        }
        guard mayBegin else { return false }
        recordActivity(connection, isProtected: true)
        MHD_suspend_connection(connection)
        let suspended = ConnectionPointer(pointer: connection)
        Task(executorPreference: TaskPool.shared) { [self] in
            let client = Requester { [self] in
                state.withLock { $0.isStopping } || baton_http_is_gone(suspended.pointer) != 0
            }
            let response = await Requester.$current.withValue(client) { await service.answer(exchange.request) }
            exchange.answer(with: response)
            MHD_resume_connection(suspended.pointer)
            let waiting = state.withLock { state -> CheckedContinuation<Void, Never>? in
                state.inFlightRequestCount -= 1
                guard state.inFlightRequestCount == 0, state.isStopping else { return nil }
                defer { state.stopContinuation = nil }
                return state.stopContinuation
            }
            waiting?.resume()
        }
        return true
    }
}

// Sendable: libmicrohttpd's daemon functions are thread-safe, and only `stop` destroys the daemon, once.
private struct DaemonPointer: @unchecked Sendable { let pointer: OpaquePointer }

// Sendable: the daemon's thread uses the connection until it suspends it, and then one task until it resumes it.
private struct ConnectionPointer: @unchecked Sendable { let pointer: OpaquePointer }

/// libmicrohttpd's request callback. It is called once with the request's head, once for each piece of the body, once at the end,
/// and once more after `MHD_resume_connection`. `slot` keeps the request's `HTTPExchange` between the calls.
private func handle(
    _ context: UnsafeMutableRawPointer?, _ connection: OpaquePointer?, _ url: UnsafePointer<CChar>?,
    _ method: UnsafePointer<CChar>?, _ version: UnsafePointer<CChar>?, _ body: UnsafePointer<CChar>?,
    _ bodySize: UnsafeMutablePointer<Int>?, _ slot: UnsafeMutablePointer<UnsafeMutableRawPointer?>?
) -> MHD_Result {
    guard let context, let connection, let url, let method, let bodySize, let slot else { return .NO }
    let server = Unmanaged<HTTPServer>.fromOpaque(context).takeUnretainedValue()
    func send(_ response: HTTPResponse, on connection: OpaquePointer) -> MHD_Result {
        server.clients.recordResponse(on: Int(bitPattern: connection), with: response)
        return queueResponse(response, on: connection, isLast: server.clients.isDraining)
    }
    guard let opaque = slot.pointee else {
        server.clients.requestBegan(on: Int(bitPattern: connection))
        let exchange = HTTPExchange(
            method: String(cString: method), path: String(cString: url), connection, server.options)
        slot.pointee = Unmanaged.passRetained(exchange).toOpaque()
        let (service, head) = (server.service, exchange.request)
        let refusal = service.refusal(of: head) ?? exchange.lengthError.map { service.response(for: $0, to: head) }
        exchange.isAuthenticated = refusal == nil && service.isAuthenticated(head)
        server.recordActivity(connection, isProtected: exchange.isAuthenticated)
        guard let refusal else { return .YES }
        // Responding before the body is read closes the connection. To keep it open, a server with a spool directory (the sending
        // API) reads and discards the body first, unless the client sent `Expect` or the body is too large.
        if server.options.spoolDirectory == nil || head.header("Expect") != nil || exchange.lengthError != nil {
            exchange.isBodyUnread = true
            return send(refusal, on: connection)
        }
        exchange.answer(with: refusal)
        return .YES
    }
    let exchange = Unmanaged<HTTPExchange>.fromOpaque(opaque).takeUnretainedValue()
    server.recordActivity(connection, isProtected: exchange.isAuthenticated)
    if bodySize.pointee > 0 {
        exchange.append(UnsafeRawBufferPointer(start: body, count: bodySize.pointee))
        bodySize.pointee = 0
        return .YES
    }
    if let response = exchange.response {
        if let whenLost = response.whenClientDisconnects, baton_http_is_gone(connection) != 0 { whenLost() }
        return send(response, on: connection)
    }
    if let error = exchange.finishBody() {
        return send(server.service.response(for: error, to: exchange.request), on: connection)
    }
    if let response = server.service.immediateAnswer(to: exchange.request) { return send(response, on: connection) }
    server.clients.handlingBegan(on: Int(bitPattern: connection))
    return server.startHandling(exchange, on: connection) ? .YES : .NO
}

private func handleRequestCompleted(
    _ context: UnsafeMutableRawPointer?, _ connection: OpaquePointer?,
    _ slot: UnsafeMutablePointer<UnsafeMutableRawPointer?>?, _ code: MHD_RequestTerminationCode
) {
    guard let context, let slot, let opaque = slot.pointee else { return }
    Unmanaged<HTTPServer>.fromOpaque(context).takeUnretainedValue().clients.requestEnded(
        on: Int(bitPattern: connection))
    let exchange = Unmanaged<HTTPExchange>.fromOpaque(opaque)
    // Any other code means that the response could not be sent.
    if code != .REQUEST_TERMINATED_COMPLETED_OK { exchange.takeUnretainedValue().response?.whenClientDisconnects?() }
    if code == .REQUEST_TERMINATED_COMPLETED_OK, exchange.takeUnretainedValue().isBodyUnread {
        LingeringClose.shared.add(baton_http_socket(connection))
    }
    exchange.release()
    slot.pointee = nil
}

/// libmicrohttpd's callback for an opened or closed connection. `slot` retains the connection's TLS credentials.
private func handleConnectionOpenOrClose(
    _ context: UnsafeMutableRawPointer?, _ connection: OpaquePointer?,
    _ slot: UnsafeMutablePointer<UnsafeMutableRawPointer?>?, _ code: MHD_ConnectionNotificationCode
) {
    guard let context, let connection, let slot else { return }
    let server = Unmanaged<HTTPServer>.fromOpaque(context).takeUnretainedValue()
    if code == .CONNECTION_NOTIFY_STARTED {
        slot.pointee = server.registerConnection(connection).map { Unmanaged.passRetained($0).toOpaque() }
    } else {
        server.unregisterConnection(connection)
        if let credentials = slot.pointee.take() { Unmanaged<TLSCredentials>.fromOpaque(credentials).release() }
    }
}

private func queueResponse(_ response: HTTPResponse, on connection: OpaquePointer, isLast: Bool) -> MHD_Result {
    guard let made = makeLibraryResponse(response.body) else { return .NO }
    defer { MHD_destroy_response(made) }
    MHD_add_response_header(made, "Content-Type", response.contentType)
    MHD_add_response_header(made, "Cache-Control", "no-store")
    MHD_add_response_header(made, "X-Content-Type-Options", "nosniff")
    // Add the default policy only if the response has none, because a browser would enforce both.
    if !response.headers.contains(where: { $0.name == "Content-Security-Policy" }) {
        MHD_add_response_header(
            made, "Content-Security-Policy",
            "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; "
                + "form-action 'none'; frame-ancestors 'none'")
    }
    if isLast || response.closesConnection { MHD_add_response_header(made, "Connection", "close") }
    if response.status == 401 { MHD_add_response_header(made, "WWW-Authenticate", "Bearer") }
    for (name, value) in response.headers { MHD_add_response_header(made, name, value) }
    return MHD_queue_response(connection, UInt32(response.status), made)
}
