package import Configuration
internal import Glibc
package import HTTP
internal import Platform
internal import Primitives

/// All admin listeners of one node: the Unix socket in its data directory and, if configured, the TCP and health listeners.
package struct AdminServer: Sendable {
    package let unixSocketServer: HTTPServer
    /// The path of the Unix socket.
    package let unixSocketPath: String
    package let tcpServer: ReloadableServer
    package let healthServer: ReloadableServer
    private let users: AdminUsers
    private let backgroundTasks: [Task<Void, Never>]

    /// The connection limit per client address: a quarter of the server's total.
    private static let maximumConnectionsPerAddress: UInt32 = 64

    /// Starts listening immediately. The caller must hold the lock on the data directory.
    package init(_ configuration: Configuration, features: NodeSubsystems) async throws(HTTPServerError) {
        await features.services.peers.setPeerRequestHandler(with: { await features.answer(peer: $0) })
        var stops: [() async -> Void] = []
        users = AdminUsers([])
        do throws(HTTPServerError) {
            unixSocketPath = AdminServer.socketPath(configuration)
            let unix = try HTTPListener.unix(unixSocketPath)
            var options = HTTPServer.Options()
            options.maximumBody = AdminServer.maximumUnixSocketBodyBytes(configuration)
            let local = try HTTPServer(
                unix, AdminAPI(features, requestOrigin: .unixSocket).withQuarantineFilter, options,
                clients: HTTPClientTracker(listenerName: "admin.sock"))
            self.unixSocketServer = local
            stops.append { await local.stop() }
            users.replace(by: try AdminServer.users(configuration))
            let remote = try ReloadableServer(
                "admin.listen", on: configuration.admin.listen, try AdminServer.tcpServerOptions(configuration),
                AdminAPI(features, requestOrigin: .tcp(users: users)).withQuarantineFilter)
            self.tcpServer = remote
            stops.append { await remote.stop() }
            healthServer = try ReloadableServer(
                "health.listen", on: configuration.health.listen, AdminServer.healthOptions,
                QuarantineGuard(HealthAPI(features), features.services.state.quarantine, serviceName: "admin"))
        } catch {
            for stop in stops { await stop() }
            throw error
        }
        backgroundTasks = features.backgroundLoops.map { work in
            Task(executorPreference: TaskPool.shared) { await work() }
        }
    }

    package var clientsOfListeners: [HTTPClientTracker] {
        [unixSocketServer.clients, tcpServer.clients, healthServer.clients]
    }

    /// Leaves room for the largest imported message, which arrives base64-encoded in one request.
    private static func maximumUnixSocketBodyBytes(_ configuration: Configuration) -> Int {
        HTTPServer.Options().maximumBody + Int(configuration.smtp.maximumMessageSize.bytes) * 3 / 2
    }

    /// The socket is in the data directory. If that directory is read-only, it is in /tmp, so that the node can report the problem.
    private static func socketPath(_ configuration: Configuration) -> String {
        let isReadOnly = access(configuration.node.dataDirectory, W_OK) != 0 && errno == EROFS
        return isReadOnly ? "/tmp/baton-\(configuration.node.name).sock" : configuration.adminSocketPath
    }

    private static func tcpServerOptions(_ configuration: Configuration) throws(HTTPServerError) -> HTTPServer.Options {
        var options = HTTPServer.Options()
        guard configuration.admin.listen != nil else { return options }
        options.maximumConnectionsPerAddress = maximumConnectionsPerAddress
        (options.wantsHeaders, options.trustedProxies) = (true, configuration.trustedProxies)
        try options.readCertificate(configuration.admin.certificateFile, configuration.admin.privateKeyFile, "admin")
        return options
    }

    private static var healthOptions: HTTPServer.Options {
        var options = HTTPServer.Options()
        options.maximumBody = 0
        options.maximumConnectionsPerAddress = maximumConnectionsPerAddress
        return options
    }

    /// Rereads the tokens and the certificate, and binds changed addresses.
    package func prepareReload(_ configuration: Configuration) async throws(HTTPServerError) -> PreparedChange {
        let new = try AdminServer.users(configuration)
        let moved = try tcpServer.prepareReload(
            configuration.admin.listen, try AdminServer.tcpServerOptions(configuration))
        do throws(HTTPServerError) {
            let checked = try healthServer.prepareReload(configuration.health.listen, AdminServer.healthOptions)
            return PreparedChange(
                commit: { [users, unixSocketServer] in
                    users.replace(by: new)
                    unixSocketServer.limitBody(to: AdminServer.maximumUnixSocketBodyBytes(configuration))
                    await moved.commit()
                    await checked.commit()
                },
                cancel: {
                    await moved.cancel()
                    await checked.cancel()
                })
        } catch {
            await moved.cancel()
            throw error
        }
    }

    /// The users of the TCP listener with their tokens; empty if there is no such listener.
    private static func users(_ configuration: Configuration) throws(HTTPServerError) -> [AdminUsers.User] {
        guard configuration.admin.listen != nil else { return [] }
        var users: [AdminUsers.User] = []
        if let file = configuration.admin.tokenFile {
            users.append(.init(name: "admin", role: .administer, token: try readToken(file, "admin.tokenFile")))
        }
        for user in configuration.admin.users {
            let token = try readToken(user.tokenFile, "admin.users: \(user.name)")
            users.append(.init(name: user.name, role: user.role, token: token))
        }
        return users
    }

    private static func readToken(_ file: String, _ name: String) throws(HTTPServerError) -> Sensitive<[UInt8]> {
        if let text = try? SecretFile.readText(file) { return Sensitive(text) }
        // Accept a token that is not text, so that the node still starts. It matches no request, and `load` warns about it.
        do throws(SecretFile.Refusal) { return Sensitive(try SecretFile.read(file)) } catch {
            throw HTTPServerError(text: "\(name): \(error.text)")
        }
    }

    /// Completes the requests in flight, then closes all sockets.
    package func stop() async {
        for task in backgroundTasks { task.cancel() }
        await unixSocketServer.stop()
        await tcpServer.stop()
        await healthServer.stop()
    }
}
