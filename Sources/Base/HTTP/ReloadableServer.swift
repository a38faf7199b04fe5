package import EventLoop
internal import Synchronization

/// The HTTP server of one `listen` in the configuration, which a reload can reconfigure, move, start or stop.
///
/// A new certificate or body limit applies to the running server. A libmicrohttpd daemon cannot change its socket or switch TLS on
/// or off, so such a change starts a new daemon. If the address is unchanged, both share the socket, and no connection is refused.
package final class ReloadableServer: Sendable {
    package let clients: HTTPClientTracker
    /// The listener's key in the configuration, for error messages.
    private var name: String { clients.listenerName }
    private let api: any HTTPService
    private let current: Mutex<RunningServer?>

    private struct RunningServer {
        let address: HostPort
        let server: HTTPServer
    }

    /// Listens at once, unless the address is nil.
    package convenience init(
        _ name: String, on address: HostPort?, _ options: HTTPServer.Options, _ api: any HTTPService
    ) throws(HTTPServerError) {
        try self.init(HTTPClientTracker(listenerName: name), on: address, options, api)
    }

    package init(
        _ clients: HTTPClientTracker, on address: HostPort?, _ options: HTTPServer.Options, _ api: any HTTPService
    ) throws(HTTPServerError) {
        self.clients = clients
        self.api = api
        var current: RunningServer?
        if let address {
            let listener = try HTTPListener.tcp(address, name: clients.listenerName)
            current = RunningServer(
                address: address, server: try ReloadableServer.serve(listener, api, options, clients))
        }
        self.current = Mutex(current)
    }

    private static func serve(
        _ listener: HTTPListener, _ api: any HTTPService, _ options: HTTPServer.Options, _ clients: HTTPClientTracker
    ) throws(HTTPServerError) -> HTTPServer {
        do throws(HTTPServerError) {
            return try HTTPServer(listener, api, options, clients: clients)
        } catch {
            throw HTTPServerError(text: "\(clients.listenerName): \(error)")
        }
    }

    /// The bound port; 0 if the server is not listening.
    package var port: UInt16 { current.withLock { $0?.server.port ?? 0 } }

    package var certificate: LoadedCertificate? { current.withLock { $0 }?.server.options.tls?.loaded }

    /// Rereads the certificate if it comes from these files.
    package func reloadCertificate(_ files: CertificateFiles) throws(HTTPServerError) {
        do { try current.withLock { $0 }?.server.reloadCertificate(files) } catch {
            throw HTTPServerError(text: "\(name): \(error)")
        }
    }

    /// Prepares a reload. If a new server is needed, it runs beside the old one until the change is committed or cancelled.
    package func prepareReload(_ address: HostPort?, _ options: HTTPServer.Options) throws(HTTPServerError)
        -> PreparedChange
    {
        let old = current.withLock { $0 }
        if old?.address == address, address == nil || old?.server.options == options { return .none }
        if let old, old.address == address {
            do throws(HTTPServerError) {
                if let update = try old.server.prepareUpdate(to: options) { return update }
            } catch {
                throw HTTPServerError(text: "\(name): \(error)")
            }
        }
        let new = try address.map { (address) throws(HTTPServerError) in
            let listener = try makeListener(address, after: old)
            return RunningServer(address: address, server: try ReloadableServer.serve(listener, api, options, clients))
        }
        return PreparedChange(
            commit: { [self] in
                current.withLock { $0 = new }
                ReloadableServer.stopInBackground(old, besides: new)
            }, cancel: { ReloadableServer.stopInBackground(new, besides: old) })
    }

    /// Stops a server in the background, because that server may be handling the request that triggered this reload.
    private static func stopInBackground(_ server: RunningServer?, besides other: RunningServer?) {
        guard let server else { return }
        if server.address != other?.address { server.server.endListening() }
        Task { await server.server.stop() }
    }

    private func makeListener(_ address: HostPort, after old: RunningServer?) throws(HTTPServerError) -> HTTPListener {
        guard let old, old.address == address || old.server.port == address.port else {
            return try HTTPListener.tcp(address, name: name)
        }
        guard old.address == address else {
            return try HTTPListener.tcp(address, name: name, after: old.server.listener)
        }
        guard let duplicate = old.server.duplicateListener else {
            throw HTTPServerError(text: "no file descriptor is available; raise the limit on open files")
        }
        return duplicate
    }

    package func stop() async {
        let last = current.withLock { $0.take() }
        await last?.server.stop()
    }
}

/// A configuration change that can no longer fail. Exactly one of the two closures must be called, once.
package struct PreparedChange: Sendable {
    package let commit: @Sendable () async -> Void
    package let cancel: @Sendable () async -> Void

    package init(commit: @escaping @Sendable () async -> Void, cancel: @escaping @Sendable () async -> Void) {
        self.commit = commit
        self.cancel = cancel
    }

    package static let none = PreparedChange(commit: {}, cancel: {})
}
