package import EventLoop
internal import Synchronization

/// The HTTP server of one `listen` in the configuration, which a reload can reconfigure, move, start or stop.
///
/// A new certificate or body limit applies to the running server. A libmicrohttpd daemon cannot change its socket or switch TLS
/// on or off, so then a new one replaces it. If the address is unchanged they share the socket, and no connection is refused.
package final class ReloadableServer: Sendable {
    /// The configuration's key.
    private let name: String
    private let api: any HTTPService
    private let present: Mutex<Present?>

    private struct Present {
        let address: HostPort
        let server: HTTPServer
    }

    /// Listens at once, unless the address is nil.
    package init(
        _ name: String, on address: HostPort?, _ options: HTTPServer.Options, _ api: any HTTPService
    ) throws(HTTPServerError) {
        self.name = name
        self.api = api
        var present: Present?
        if let address {
            let listener = try HTTPListener.tcp(address, name: name)
            present = Present(address: address, server: try ReloadableServer.serve(listener, api, options, name))
        }
        self.present = Mutex(present)
    }

    private static func serve(
        _ listener: HTTPListener, _ api: any HTTPService, _ options: HTTPServer.Options, _ name: String
    ) throws(HTTPServerError) -> HTTPServer {
        do throws(HTTPServerError) {
            return try HTTPServer(listener, api, options)
        } catch {
            throw HTTPServerError(text: "\(name): \(error)")
        }
    }

    /// The real port; 0 without a listener.
    package var port: UInt16 { present.withLock { $0?.server.port ?? 0 } }

    /// If the new settings need another server, it runs beside the old one until the change is committed or cancelled.
    package func prepare(_ address: HostPort?, _ options: HTTPServer.Options) throws(HTTPServerError) -> PreparedChange
    {
        let old = present.withLock { $0 }
        if old?.address == address, address == nil || old?.server.options == options { return .none }
        if let old, old.address == address {
            do throws(HTTPServerError) {
                if let update = try old.server.prepareUpdate(to: options) { return update }
            } catch {
                throw HTTPServerError(text: "\(name): \(error)")
            }
        }
        let new = try address.map { (address) throws(HTTPServerError) in
            let listener = try listener(address, after: old)
            return Present(address: address, server: try ReloadableServer.serve(listener, api, options, name))
        }
        return PreparedChange(
            commit: { [self] in
                present.withLock { $0 = new }
                ReloadableServer.end(old, besides: new)
            }, cancel: { ReloadableServer.end(new, besides: old) })
    }

    /// Does not wait: the request for this reload may be in flight on that server.
    private static func end(_ server: Present?, besides other: Present?) {
        guard let server else { return }
        if server.address != other?.address { server.server.endListening() }
        Task { await server.server.stop() }
    }

    private func listener(_ address: HostPort, after old: Present?) throws(HTTPServerError) -> HTTPListener {
        guard let old, old.address == address || old.server.port == address.port else {
            return try HTTPListener.tcp(address, name: name)
        }
        guard old.address == address else {
            return try HTTPListener.tcp(address, name: name, after: old.server.listener)
        }
        guard let again = old.server.listenerAgain else {
            throw HTTPServerError(text: "no file descriptor is available; raise the limit on open files")
        }
        return again
    }

    package func stop() async {
        let last = present.withLock { $0.take() }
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
