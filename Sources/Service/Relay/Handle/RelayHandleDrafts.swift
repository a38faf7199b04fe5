package import Configuration
internal import DataDirectory
internal import EventLoop
internal import Node
internal import Platform
internal import Routing
internal import SMTP

/// Checks of a configuration that is not in effect yet, beyond those of a reload.
extension RelayHandle {
    /// Throws if a draft has a setting that would prevent the next start. An unused data directory is no excuse for another
    /// name, because mail may arrive before that start.
    package func checkStart(withDraft new: Configuration) async throws(ReloadRefusal) {
        let old = startupConfiguration
        let names = [("cluster", old.cluster.name, new.cluster.name), ("node", old.node.name, new.node.name)]
        for (section, owner, name) in names where name != owner && new.node.dataDirectory == old.node.dataDirectory {
            throw ReloadRefusal(text: "\(section).name: the node's data belongs to \(owner); keep that name")
        }
        try await checkClusterPort(of: new)
    }

    /// Throws if a node with this configuration would not start now.
    package func checkStart(withSaved new: Configuration) async throws {
        let (path, cluster, node) = (new.node.dataDirectory, new.cluster.name, new.node.name)
        try await traceThread.run { Result { try LockedDirectory.checkOwner(of: path, cluster: cluster, node: node) } }
            .get()
        try await checkClusterPort(of: new)
    }

    private func checkClusterPort(of new: Configuration) async throws(ReloadRefusal) {
        // This process holds the old port until the restart.
        guard let listen = new.cluster.listen, listen.port != startupConfiguration.cluster.listen?.port,
            let address = SocketAddress(listen.description)
        else { return }
        let bound = await onLoop { [loop] in Result { try Listener(address: address, on: loop).close() } }
        if case .failure(let error) = bound { throw ReloadRefusal(text: "cluster.listen: \(error)") }
    }

    /// Describes a login that its upstream definitely rejects, and that would replace one which works.
    package func rejectionOfNewLogin(in new: Configuration) async -> String? {
        let current = currentConfiguration.upstreams
        let removed = current.filter { old in !new.upstreams.contains { $0.name == old.name } }
        for upstream in new.upstreams where upstream.login?.canBeTriedInAdvance == true {
            let namesake = current.first { $0.name == upstream.name }
            let replaced = namesake.map { [$0] } ?? removed
            guard !replaced.isEmpty, namesake?.login != upstream.login || namesake?.addresses != upstream.addresses,
                case .failure(let failure) = await tryLogin(draft: upstream), failure.isDefiniteLoginFailure
            else { continue }
            for old in replaced {
                guard case .success = await tryLogin(current: old.name) else { continue }
                return "\(upstream.name) rejects the new login (\(failure))"
            }
        }
        return nil
    }

    private static let loginTimeLimit = Duration.seconds(5)

    private func tryLogin(draft: Upstream) async -> Result<CheckedSession, ConnectionSetupFailure> {
        await onLoopAsync { [self] _ in await deliveries.check(draft: draft, timeLimit: Self.loginTimeLimit) }
    }

    private func tryLogin(current name: String) async -> Result<CheckedSession, ConnectionSetupFailure> {
        await onLoopAsync { [self] _ in await deliveries.check(name, senders: [], timeLimit: Self.loginTimeLimit) }
    }
}

extension UpstreamLogin {
    /// A refresh token may be valid only once (RFC 6749 §6), and a trial would use it up.
    fileprivate var canBeTriedInAdvance: Bool {
        if case .oauth(let client) = secret { client.refreshTokenFile == nil } else { true }
    }
}

extension ConnectionSetupFailure {
    fileprivate var isDefiniteLoginFailure: Bool {
        stage == .login && (reply.map { $0.code >= 500 } ?? isLoginNegotiationFailure)
    }
}
