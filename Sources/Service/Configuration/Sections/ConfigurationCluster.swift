import EventLoop
internal import Glibc
package import Platform

extension Configuration {
    /// More than 7 copies would cost every message more syncs, and protect only against unlikely failures.
    private static let replicaRange = 1...7
    private static let maximumPeers = 64
    private static let maximumSecrets = 8

    mutating func readAdvertisedAddress(_ section: ConfigurationSection) {
        cluster.advertise = section.hostPortOrName(
            "advertise", "the address that peers connect to, such as \"10.0.0.1:7400\" or \"baton-1.example.com:7400\"")
    }

    /// Also checks the addresses, which determine the number of nodes.
    mutating func readReplicas(_ section: ConfigurationSection) {
        let replicas = section.integer("replicas", in: Configuration.replicaRange)
        if section.value("listen") == nil {
            checkStandalone(section, replicas)
        } else if cluster.listen != nil {
            checkAddresses(section)
            chooseReplicaCount(replicas, section)
        }
    }

    /// Limits the name to 255 bytes, the longest string that fits into the first message of a peer connection.
    mutating func readClusterName(_ section: ConfigurationSection) {
        guard let name = section.string("name") else { return }
        if name.utf8.count <= 255 {
            cluster.name = name
        } else {
            section.addError("name", "expected at most 255 bytes, got \(name.utf8.count)")
        }
    }

    mutating func readPeers(_ section: ConfigurationSection) {
        let expectation = "a node's address or name with a port, such as \"10.0.0.2:7400\""
        guard let items = section.strings("peers", expectation) else { return }
        if items.count > Configuration.maximumPeers {
            section.addError("peers", "expected at most \(Configuration.maximumPeers) peers, got \(items.count)")
        }
        for item in items.prefix(Configuration.maximumPeers) {
            guard let peer = HostPort(text: item.text), peer.port > 0, !peer.isUnspecified else {
                section.report.addError(item.path, item.value.position, "expected \(expectation), got \"\(item.text)\"")
                continue
            }
            if cluster.peers.contains(peer) {
                section.report.addError(item.path, item.value.position, "\(peer) is listed twice")
            } else {
                cluster.peers.append(peer)
            }
        }
    }

    mutating func readSecretFiles(_ section: ConfigurationSection, _ directory: String) {
        let items = section.strings("secretFiles", "a file's path") ?? []
        cluster.secretFiles = items.map { resolve($0.text, directory) }
        if items.count > Configuration.maximumSecrets {
            section.addError(
                "secretFiles", "expected at most \(Configuration.maximumSecrets) files, got \(items.count)")
        }
        if case .array(let given)? = section.value("secretFiles")?.kind, given.isEmpty {
            section.addError(
                "secretFiles", "expected at least one file, got none; try: \(SecretFile.creationCommand("FILE"))")
        }
    }

    /// Without `listen` this node is standalone, so settings for several nodes are errors, not silently ignored.
    private func checkStandalone(_ section: ConfigurationSection, _ replicas: Int?) {
        let clusterOnlyKeys = Setting.cluster.members.map(\.key).filter { $0 != "name" && $0 != "replicas" }
        if let first = clusterOnlyKeys.first(where: { section.value($0) != nil }) {
            section.addError(
                "listen", "missing: cluster.\(first) needs this node's own address, such as listen: \"10.0.0.1:7400\"")
        } else if let replicas, replicas > 1 {
            section.addError(
                "replicas",
                "\(replicas) copies need other nodes: add listen, peers and secretFiles, or set replicas: 1")
        }
    }

    /// Peers probe the advertised address to find out whether this node is dead, so it must belong to this node alone.
    private mutating func checkAddresses(_ section: ConfigurationSection) {
        guard let listen = cluster.listen else { return }
        let own = "peers connect to it to check whether this node is down, so it must belong to this node alone"
        if section.value("advertise") == nil {
            if listen.isUnspecified {
                section.addError(
                    "advertise",
                    "missing: \(listen) is a wildcard address; expected one that peers can "
                        + "reach, such as \"10.0.0.1:\(listen.port)\"; \(own)")
            } else {
                cluster.advertise = listen
            }
        } else if let advertise = cluster.advertise, advertise.isUnspecified || advertise.port == 0 {
            section.addError(
                "advertise",
                "expected an address that peers can reach, such as \"10.0.0.1:7400\", got \"\(advertise)\"; \(own)"
            )
            cluster.advertise = nil
        }
        if let advertise = cluster.advertise, advertise.isLoopback, cluster.peers.contains(where: { !$0.isLoopback }) {
            let key = section.value("advertise") == nil ? "listen" : "advertise"
            section.addWarning(
                key, "\(advertise) is a loopback address: peers on other machines cannot reach this node")
        }
        if section.value("secretFiles") == nil {
            section.addError(
                "secretFiles",
                "missing: nodes authenticate each other with a shared secret; try: \(SecretFile.creationCommand("FILE"))"
            )
        }
    }

    private mutating func chooseReplicaCount(_ given: Int?, _ section: ConfigurationSection) {
        let nodes = cluster.nodeCount
        cluster.replicas = given ?? min(3, nodes)
        let replicas = cluster.replicas
        // A host name may resolve to several nodes, so the count is certain only if all peers are numeric.
        if replicas > nodes, cluster.peers.allSatisfy(\.isNumeric) {
            let known = nodes == 1 ? "only this node is configured" : "peers lists \(nodes) nodes"
            section.addError(
                "replicas", "\(replicas) copies need \(replicas) nodes, but \(known): add peers, or lower replicas")
        } else if nodes == 2, replicas <= nodes {
            section.addWarning(
                "peers", "two nodes give two copies but no failover; add a third node to survive one failure")
        } else if replicas == 2 {
            section.addWarning(
                "replicas", "two copies give no failover, because both nodes must be up; use 3 to survive one failure")
        } else if replicas == 1, nodes > 1 {
            section.addWarning(
                "replicas", "with one copy, mail waits while its node is down and is lost if that disk fails; use 3")
        } else if replicas > 1, replicas.isMultiple(of: 2) {
            section.addWarning("replicas", "\(replicas) copies survive no more failures than \(replicas - 1)")
        }
        if cluster.peers.isEmpty {
            section.addWarning("peers", "no peers: until other nodes join, this node keeps the only copy of its mail")
        }
    }
}

extension Configuration.Cluster {
    /// The minimum length of a secret in bytes. A shorter secret could be guessed.
    private static let minimumSecretBytes = 16

    /// The number of configured nodes: the peers, and this node if it is not among them.
    package var nodeCount: Int {
        guard let advertise else { return max(1, peers.count) }
        return peers.contains(advertise) ? peers.count : peers.count + 1
    }

    /// Reads the secrets from `secretFiles`, in that order. The first is offered to peers, and all are accepted.
    package func readSecrets() throws(SecretFile.Refusal) -> [[UInt8]] {
        var secrets: [[UInt8]] = []
        for file in secretFiles { secrets.append(try Configuration.Cluster.secret(file)) }
        return secrets
    }

    /// Why a secret file cannot be used; nil if it can.
    static func problem(of file: String) -> String? {
        do throws(SecretFile.Refusal) {
            _ = try secret(file)
            return nil
        } catch {
            return error.text
        }
    }

    private static func secret(_ file: String) throws(SecretFile.Refusal) -> [UInt8] {
        let secret: [UInt8]
        do throws(SecretFile.Refusal) {
            secret = try SecretFile.read(file)
        } catch {
            // Suggest a new secret only if the file is missing or empty: replacing an unreadable one would isolate the node.
            var status = stat()
            guard stat(file, &status) == 0 ? status.st_size == 0 : errno == ENOENT else { throw error }
            throw SecretFile.Refusal(
                text:
                    "\(error.text); in an existing cluster, copy it from another node; to create a new secret: \(SecretFile.creationCommand(file))"
            )
        }
        guard secret.count >= minimumSecretBytes else {
            throw SecretFile.Refusal(
                text: "the secret in the first line of \(file) has \(secret.count) bytes: expected at least "
                    + "\(minimumSecretBytes); to create a new secret: \(SecretFile.creationCommand(file))")
        }
        return secret
    }
}

extension SecretFile {
    /// A shell command that creates a secret file which only its owner can read.
    static func creationCommand(_ file: String) -> String {
        "head -c 32 /dev/urandom | base64 > \(file); chmod 600 \(file)"
    }
}
