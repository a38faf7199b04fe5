internal import Cluster
internal import Configuration
internal import DataDirectory
internal import EventLoop
internal import Node
internal import Platform
internal import Primitives

/// Creates the peer transport; nil on a single node, which has no cluster listener.
func makePeers(
    _ configuration: Configuration, _ directory: DataDirectory, _ resolver: Resolver, _ host: NodeHost,
    release: Release?
) throws -> Peers? {
    let cluster = configuration.cluster
    guard let secrets = try clusterSecrets(configuration), let listen = cluster.listen else { return nil }
    guard let address = SocketAddress(listen.description) else {
        throw StartError("cluster.listen: \(listen) is not a valid address")
    }
    var settings = Peers.Settings(
        cluster: cluster.name, localReplica: directory.replica, incarnation: directory.incarnation,
        previousIncarnation: directory.previousIncarnation, listen: address,
        // With port 0, advertise the port that is actually bound.
        advertise: cluster.advertise.flatMap { $0.port == 0 ? nil : $0.description }, seeds: cluster.peers,
        lease: cluster.lease)
    settings.protocolVersions = directory.versionGate.helloVersionRange
    settings.release = release
    let peers = Peers(
        loop: host.loop, settings: settings, secrets: secrets, resolver: resolver, seed: randomBits(),
        logHandler: { [weak host] event, level, fields in host?.log(event, level, fields) },
        feed: { [weak host] event in host?.feed(fromPeers: event) },
        live: { [weak host] in host?.withNode { $0.confirmedLivePeers(at: Clock.now()) } ?? [] },
        isForgotten: { [weak host] disk in host?.withNode { $0.isForgotten(disk, at: Clock.now()) } ?? false })
    peers.isNewCluster = { [weak host] in host?.withNode { $0.isNewCluster } ?? false }
    return peers
}

/// Nil on a single node.
func clusterSecrets(_ configuration: Configuration) throws -> ClusterSecrets? {
    guard configuration.cluster.listen != nil else { return nil }
    do {
        return try ClusterSecrets(try configuration.cluster.readSecrets(), cluster: configuration.cluster.name)
    } catch let error as SecretFile.Refusal {
        throw StartError("cluster.secretFiles: \(error.text)")
    }
}

extension Configuration {
    func nodeConfiguration(in directory: DataDirectory) -> NodeConfiguration {
        var result = nodeConfiguration(
            replica: directory.replica, incarnation: directory.incarnation, seed: randomBits())
        result.versions = directory.versionGate
        result.migratedAt = directory.migratedAt
        return result
    }
}

extension NodeHost {
    /// Announces these keys and values to all nodes by gossip.
    func publishGossip(_ description: [String: String]) {
        for (key, value) in description.sorted(by: { $0.key < $1.key }) { feed(.publishGossip(key, Array(value.utf8))) }
    }
}

/// The secret from which decoy passwords are derived: the cluster secret or, on a single node, a file in the data directory.
func loginSecret(_ configuration: Configuration, _ directory: DataDirectory) throws -> [UInt8] {
    if let secret = try configuration.cluster.readSecrets().first { return secret }
    let name = "login.secret"
    if let secret = try readFile("\(directory.path)/\(name)"), !secret.isEmpty { return secret }
    let secret = randomBytes(32)
    if directory.writeTestFailure == nil { try writeFileAtomically(name, in: directory.path, secret) }
    return secret
}
