internal import CMicroHTTPD
internal import Glibc
internal import Platform
internal import Synchronization

/// One listening socket, served by libmicrohttpd.
///
/// The daemon's thread only moves bytes. When a request is complete it suspends the connection, a task runs the service, and
/// resuming the connection lets the daemon send the response. Slow or numerous clients therefore cannot delay mail.
package final class HTTPServer: Sendable {
    /// PEM texts.
    package struct Certificate: Hashable, Sendable {
        var chain: String
        var key: String
    }

    package struct Options: Hashable, Sendable {
        /// In bytes. The default fits a bulk action with many ids.
        package var maximumBody = 4 << 20
        /// The limit per IP address, so that one client cannot use all connections; 0 for none.
        package var connectionsOfAddress: UInt32 = 0
        /// Whether the service needs header fields and the client's address.
        package var wantsHeaders = false
        package var connections: UInt32 = 256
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
            tls = Certificate(chain: try read(certificate, "certificateFile"), key: try read(key, "privateKeyFile"))
        }
    }

    private static let idleSeconds: UInt32 = 30
    private static let connectionMemory = 32 << 10

    let listener: HTTPListener
    fileprivate let service: any HTTPService
    private let present: Mutex<Options>
    private let state = Mutex(State())

    private struct State {
        var daemon: DaemonPointer?
        /// Of the listening socket, once the daemon has given it back.
        var listening: Int32?
        var inFlight = 0
        /// Resumed when the last request is answered.
        var stopped: CheckedContinuation<Void, Never>?
        var isStopping = false
    }

    var options: Options { present.withLock { $0 } }

    /// From the next request on.
    package func limitBody(to bytes: Int) { present.withLock { $0.maximumBody = bytes } }

    /// The real port of a TCP listener.
    package var port: UInt16 { listener.port }

    /// Takes over the listener and serves until `stop`.
    package init(
        _ listener: HTTPListener, _ service: any HTTPService, _ options: Options = Options()
    ) throws(HTTPServerError) {
        self.listener = listener
        self.service = service
        present = Mutex(options)
        // The daemon keeps this object alive until `stop` has ended its thread.
        let context = Unmanaged.passRetained(self).toOpaque()
        let limits = baton_http_limits(
            connections: options.connections, connections_of_address: options.connectionsOfAddress,
            idle_seconds: HTTPServer.idleSeconds, connection_memory: HTTPServer.connectionMemory)
        guard
            let daemon = baton_http_start(
                listener.descriptor, limits, options.tls?.chain, options.tls?.key, handle, completed,
                context)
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
    var listenerAgain: HTTPListener? {
        let copy = fcntl(listener.descriptor, F_DUPFD_CLOEXEC, 3)
        return copy < 0 ? nil : HTTPListener(descriptor: copy, port: listener.port, socketPath: listener.socketPath)
    }

    /// Stops accepting connections; requests in flight continue until `stop`. Do not use it on a socket shared with another server.
    func endListening() {
        guard let daemon = state.withLock({ $0.isStopping || $0.listening != nil ? nil : $0.daemon }) else { return }
        let descriptor = MHD_quiesce_daemon(daemon.pointer)
        shutdown(descriptor, Int32(SHUT_RDWR))
        state.withLock { $0.listening = descriptor }
    }

    /// Stops accepting connections, completes the requests in flight, then ends the daemon's thread. Call it once.
    package func stop() async {
        guard let daemon = state.withLock({ $0.isStopping ? nil : $0.daemon }) else { return }
        // The daemon must never be stopped while a connection is suspended (libmicrohttpd, 'MHD_suspend_connection').
        let descriptor = state.withLock { $0.listening } ?? MHD_quiesce_daemon(daemon.pointer)
        await withCheckedContinuation { continuation in
            let isIdle = state.withLock { state in
                state.isStopping = true
                if state.inFlight > 0 { state.stopped = continuation }
                return state.inFlight == 0
            }
            if isIdle { continuation.resume() }
        }
        MHD_stop_daemon(daemon.pointer)
        if descriptor >= 0 { close(descriptor) }
        if let path = listener.socketPath { unlink(path) }
        Unmanaged.passUnretained(self).release()
    }

    /// On the daemon's thread: a request is complete.
    fileprivate func begin(_ exchange: HTTPExchange, on connection: OpaquePointer) -> Bool {
        let mayBegin = state.withLock { state in
            guard !state.isStopping else { return false }
            state.inFlight += 1
            return true
        }
        guard mayBegin else { return false }
        MHD_suspend_connection(connection)
        let suspended = ConnectionPointer(pointer: connection)
        Task(executorPreference: TaskPool.shared) { [self] in
            let response = await service.answer(exchange.request)
            exchange.answer(with: response)
            MHD_resume_connection(suspended.pointer)
            let waiting = state.withLock { state -> CheckedContinuation<Void, Never>? in
                state.inFlight -= 1
                guard state.inFlight == 0, state.isStopping else { return nil }
                defer { state.stopped = nil }
                return state.stopped
            }
            waiting?.resume()
        }
        return true
    }
}

// The daemon's own functions are thread-safe, and the pointer is used from `stop` only, once.
private struct DaemonPointer: @unchecked Sendable { let pointer: OpaquePointer }

// Used by the daemon's thread until it suspends the connection and by one task until it resumes it, never by both.
private struct ConnectionPointer: @unchecked Sendable { let pointer: OpaquePointer }

/// libmicrohttpd calls it several times for one request: once with the head, once for each piece of the body, once at
/// the end, and once more after `MHD_resume_connection`. `slot` is the request's own memory.
private func handle(
    _ context: UnsafeMutableRawPointer?, _ connection: OpaquePointer?, _ url: UnsafePointer<CChar>?,
    _ method: UnsafePointer<CChar>?, _ version: UnsafePointer<CChar>?, _ body: UnsafePointer<CChar>?,
    _ bodySize: UnsafeMutablePointer<Int>?, _ slot: UnsafeMutablePointer<UnsafeMutableRawPointer?>?
) -> MHD_Result {
    guard let context, let connection, let url, let method, let bodySize, let slot else { return .NO }
    let server = Unmanaged<HTTPServer>.fromOpaque(context).takeUnretainedValue()
    guard let opaque = slot.pointee else {
        let exchange = HTTPExchange(
            method: String(cString: method), path: String(cString: url), connection, server.options)
        slot.pointee = Unmanaged.passRetained(exchange).toOpaque()
        guard let refusal = server.service.refusal(of: exchange.request) else { return .YES }
        // Responding now closes the connection without reading the body. A client that is still sending may miss the response,
        // unless it waits for 100 Continue.
        if server.options.spoolDirectory == nil || exchange.request.header("Expect") != nil {
            return send(refusal, on: connection)
        }
        exchange.answer(with: refusal)
        return .YES
    }
    let exchange = Unmanaged<HTTPExchange>.fromOpaque(opaque).takeUnretainedValue()
    if bodySize.pointee > 0 {
        exchange.append(UnsafeRawBufferPointer(start: body, count: bodySize.pointee))
        bodySize.pointee = 0
        return .YES
    }
    if let response = exchange.response {
        if let whenLost = response.whenLost, baton_http_is_gone(connection) != 0 { whenLost() }
        return send(response, on: connection)
    }
    if let error = exchange.finishBody() {
        return send(server.service.response(for: error, to: exchange.request), on: connection)
    }
    if let response = server.service.immediateAnswer(to: exchange.request) { return send(response, on: connection) }
    return server.begin(exchange, on: connection) ? .YES : .NO
}

private func completed(
    _ context: UnsafeMutableRawPointer?, _ connection: OpaquePointer?,
    _ slot: UnsafeMutablePointer<UnsafeMutableRawPointer?>?, _ code: MHD_RequestTerminationCode
) {
    guard let slot, let opaque = slot.pointee else { return }
    let exchange = Unmanaged<HTTPExchange>.fromOpaque(opaque)
    // An answer that could not be written.
    if code != .REQUEST_TERMINATED_COMPLETED_OK { exchange.takeUnretainedValue().response?.whenLost?() }
    exchange.release()
    slot.pointee = nil
}

private func send(_ response: HTTPResponse, on connection: OpaquePointer) -> MHD_Result {
    var body = response.body
    let made = body.withUnsafeMutableBytes {
        MHD_create_response_from_buffer($0.count, $0.baseAddress, .RESPMEM_MUST_COPY)
    }
    guard let made else { return .NO }
    defer { MHD_destroy_response(made) }
    MHD_add_response_header(made, "Content-Type", response.contentType)
    MHD_add_response_header(made, "Cache-Control", "no-store")
    MHD_add_response_header(made, "X-Content-Type-Options", "nosniff")
    MHD_add_response_header(
        made, "Content-Security-Policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; "
            + "form-action 'none'; frame-ancestors 'none'"
    )
    if response.status == 401 { MHD_add_response_header(made, "WWW-Authenticate", "Bearer") }
    for (name, value) in response.headers { MHD_add_response_header(made, name, value) }
    return MHD_queue_response(connection, UInt32(response.status), made)
}
