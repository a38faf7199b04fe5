internal import Glibc
package import Relay

/// The whole admin API of one node: the Unix socket in its data directory and, where configured, TCP and health.
package struct AdminServer: Sendable {
    package let local: HTTPServer
    /// Where `local` listens.
    package let localPath: String
    package let remote: ReloadableServer
    package let health: ReloadableServer
    private let users: AdminUsers
    /// Asks the other nodes for what people did while this one was away.
    private let completion: Task<Void, Never>

    /// A quarter of the connections that a server takes.
    private static let connectionsOfAddress: UInt32 = 64
    private static let completionEvery = Duration.seconds(600)

    /// Listens at once. Call it when the data directory is locked.
    package init(_ configuration: Configuration, source: any NodeSource) async throws(HTTPServerError) {
        let peersAPI = AdminAPI(source, scope: .peer)
        await source.answerPeers(with: { await peersAPI.answer(peer: $0) })
        var stops: [() async -> Void] = []
        users = AdminUsers([])
        do throws(HTTPServerError) {
            localPath = AdminServer.socketPath(configuration)
            let unix = try HTTPListener.unix(localPath)
            var options = HTTPServer.Options()
            options.maximumBody = AdminServer.maximumLocalBody(configuration)
            let local = try HTTPServer(unix, AdminAPI(source, scope: .local), options)
            self.local = local
            stops.append { await local.stop() }
            users.replace(by: try AdminServer.users(configuration))
            let remote = try ReloadableServer(
                "admin.listen", on: configuration.admin.listen, try AdminServer.options(configuration),
                AdminAPI(source, scope: .remote(users: users)))
            self.remote = remote
            stops.append { await remote.stop() }
            health = try ReloadableServer(
                "health.listen", on: configuration.health.listen, AdminServer.healthOptions, HealthAPI(source))
        } catch {
            for stop in stops { await stop() }
            throw error
        }
        completion = Task {
            // At first the node is still connecting to its peers.
            var pause = Duration.seconds(10)
            while (try? await Task.sleep(for: pause)) != nil {
                await peersAPI.completeAudit()
                await peersAPI.completeRequests()
                pause = AdminServer.completionEvery
            }
        }
    }

    /// A message that is imported comes whole, in base64.
    private static func maximumLocalBody(_ configuration: Configuration) -> Int {
        HTTPServer.Options().maximumBody + Int(configuration.smtp.maximumMessageSize.bytes) * 3 / 2
    }

    /// In the data directory; elsewhere if nothing can be made there, because somebody has to say so.
    private static func socketPath(_ configuration: Configuration) -> String {
        let isReadOnly = access(configuration.node.dataDirectory, W_OK) != 0 && errno == EROFS
        return isReadOnly ? "/tmp/baton-\(configuration.node.name).sock" : configuration.adminSocketPath
    }

    private static func options(_ configuration: Configuration) throws(HTTPServerError) -> HTTPServer.Options {
        var options = HTTPServer.Options()
        guard configuration.admin.listen != nil else { return options }
        options.connectionsOfAddress = connectionsOfAddress
        options.wantsHeaders = true
        try options.readCertificate(configuration.admin.certificateFile, configuration.admin.privateKeyFile, "admin")
        return options
    }

    private static var healthOptions: HTTPServer.Options {
        var options = HTTPServer.Options()
        options.maximumBody = 0
        options.connectionsOfAddress = connectionsOfAddress
        return options
    }

    /// Reads tokens and the certificate again, and takes new addresses; throws when something can't be used.
    package func prepareReload(_ configuration: Configuration) async throws(HTTPServerError) -> PreparedChange {
        let new = try AdminServer.users(configuration)
        let moved = try remote.prepare(configuration.admin.listen, try AdminServer.options(configuration))
        do throws(HTTPServerError) {
            let checked = try health.prepare(configuration.health.listen, AdminServer.healthOptions)
            return PreparedChange(
                take: { [users, local] in
                    users.replace(by: new)
                    local.limitBody(to: AdminServer.maximumLocalBody(configuration))
                    await moved.take()
                    await checked.take()
                },
                drop: {
                    await moved.drop()
                    await checked.drop()
                })
        } catch {
            await moved.drop()
            throw error
        }
    }

    /// Nobody where nobody is listened to.
    private static func users(_ configuration: Configuration) throws(HTTPServerError) -> [AdminUsers.User] {
        guard configuration.admin.listen != nil else { return [] }
        var users: [AdminUsers.User] = []
        if let file = configuration.admin.tokenFile {
            users.append(.init(name: "admin", role: .administer, token: try secret(file, "admin.tokenFile")))
        }
        for user in configuration.admin.users {
            let token = try secret(user.tokenFile, "admin.users: \(user.name)")
            users.append(.init(name: user.name, role: user.role, token: token))
        }
        return users
    }

    private static func secret(_ file: String, _ name: String) throws(HTTPServerError) -> [UInt8] {
        do throws(SecretFile.Refusal) { return try SecretFile.read(file) } catch {
            throw HTTPServerError(text: "\(name): \(error.text)")
        }
    }

    /// Answers what is under way, then closes all sockets.
    package func stop() async {
        completion.cancel()
        await local.stop()
        await remote.stop()
        await health.stop()
    }
}

extension HTTPServer.Options {
    /// - Parameter section: Of the configuration, for the error.
    mutating func readCertificate(_ certificate: String?, _ key: String?, _ section: String) throws(HTTPServerError) {
        guard let certificate, let key else { return }
        var texts: [String] = []
        for (file, name) in [(certificate, "certificateFile"), (key, "privateKeyFile")] {
            guard let bytes = SmallFile.read(file) else {
                throw HTTPServerError(
                    text: "\(section).\(name): \(file) cannot be read, or is larger than \(SmallFile.limit) bytes")
            }
            texts.append(String(decoding: bytes, as: UTF8.self))
        }
        tls = HTTPServer.Certificate(chain: texts[0], key: texts[1])
    }
}
