internal import Cluster
internal import EventLoop
internal import Primitives

/// A failure of the handshake in which two nodes identify each other (`protocol.md`, 'Addressed').
///
///     dialer                                   acceptor
///     TLS handshake with the cluster secret as pre-shared key
///     Hello (the expected peer, if known) ───▶ validates it
///     validates it                        ◀─── Hello (with the reason for a refusal, if any)
///     Hello, only to refuse               ───▶
struct GreetingFailure: Error {
    let dialResult: Peers.DialResult
}

/// A connection on which both nodes have accepted each other's `Hello`.
struct GreetedConnection {
    let connection: Connection
    /// The peer's `Hello`.
    let hello: Hello
    /// The fingerprint of the cluster secret that authenticated the connection.
    let secretFingerprint: String
    /// Holds any bytes that arrived after the `Hello`.
    let reader: WireReader
}

extension Peers {
    // MARK: The dialer

    func greetAsDialer(
        _ connection: Connection, _ peer: ReplicaID?, _ address: HostPort, _ deadline: Instant
    ) async throws(GreetingFailure) -> GreetedConnection {
        let about = peer.map { "\($0.node) (\(address))" } ?? address.description
        let secret: String
        do throws(PresharedTLSError) {
            secret = try await connection.startTLS(preshared: secrets.tls, as: .client, deadline: deadline)
        } catch {
            throw GreetingFailure(dialResult: reportTLSFailure(error, at: about))
        }
        var reader = WireReader()
        let spoken = helloValidator.protocols
        let theirs: Hello
        do throws(HelloError) {
            try await sendHello(hello(to: peer), on: connection, deadline)
            theirs = try await reader.readHello(from: connection, deadline)
        } catch {
            if case .malformed(let reason) = error { warn("peer-refused", about: about, reason) }
            throw GreetingFailure(dialResult: error.dialResult)
        }
        guard theirs.from != settings.localReplica || theirs.incarnation != settings.incarnation else {
            throw GreetingFailure(dialResult: .connectedToSelf)
        }
        adoptPeerClusterVersion(theirs)
        // An old release does not know why it cannot connect, so this node's reason takes precedence.
        guard theirs.refusal.isEmpty || theirs.isTooOld else {
            if !isOtherVersion(theirs, than: spoken) {
                warnRefused(
                    by: "\(theirs.from.node) (\(address))", theirs.refusal, cause: theirs.refusalCause)
            }
            // Report the peer's id only if its node name is the expected one, so that the next `Hello` addresses its current disk.
            throw GreetingFailure(
                dialResult: .rejected(theirs.refusal, peer?.node == theirs.from.node ? theirs.from : nil))
        }
        do throws(HelloValidator.Refusal) {
            try validate(theirs)
        } catch {
            let reason = describe(for: error, theirs)
            if !isOtherVersion(theirs, than: spoken) {
                warn(
                    "peer-refused", about: "\(theirs.from.node) (\(address))", reason, remedy: Peers.remedy(for: error),
                    cause: cause(of: error, theirs))
            }
            await sendRefusal(connection, hello(to: theirs.from, refusal: reason, cause(of: error, theirs)))
            throw GreetingFailure(dialResult: .rejected(reason, nil))
        }
        return GreetedConnection(connection: connection, hello: theirs, secretFingerprint: secret, reader: reader)
    }

    private func reportTLSFailure(_ error: PresharedTLSError, at about: String) -> DialResult {
        switch error {
        case .noSharedKey:
            let reason = "the cluster secrets do not match: compare cluster.secretFiles"
            warnRefused(by: about, reason, remedy: Peers.secretMismatchRemedy)
            return .rejected(reason, nil)
        case .keyContextMismatch:
            warnRefused(by: about, clusterNameMismatchReason, remedy: Peers.clusterNameMismatchRemedy)
            return .rejected(clusterNameMismatchReason, nil)
        case .protocolMismatch(let text):
            let reason = "no Baton node responds at this address (\(text))"
            warn("peer-refused", about: about, reason, remedy: "correct cluster.peers")
            return .rejected(reason, nil)
        case .connection(let error): return HelloError(error).dialResult
        }
    }

    // MARK: The acceptor

    /// Serves an incoming connection, from the handshake until it ends.
    func accept(_ connection: Connection) async {
        guard !isStopped else { return }
        addHandshaking(connection)
        setSocketOptions(connection)
        let deadline = Clock.instant() + limits.greetingTimeout
        let greeted = await greetAsAcceptor(connection, deadline)
        removeHandshaking(connection)
        // Another cluster version may have become active since the `Hello` was validated.
        guard let greeted, connection.isOpen, !isStopped,
            !isOtherVersion(greeted.hello, than: helloValidator.protocols)
        else { return }
        await adopt(greeted, .accepted).run()
    }

    private func greetAsAcceptor(_ connection: Connection, _ deadline: Instant) async -> GreetedConnection? {
        // Omit the port, which differs for each connection, so that repeated warnings are recognised.
        let about = connection.peer.host
        let secret: String
        do throws(PresharedTLSError) {
            secret = try await connection.startTLS(preshared: secrets.tls, as: .server, deadline: deadline)
        } catch {
            switch error {
            case .noSharedKey:
                warn(
                    "peer-refused", about: nameOfNode(at: connection), "the peer does not have the cluster secret",
                    remedy: Peers.secretMismatchRemedy)
            case .keyContextMismatch:
                warn(
                    "peer-refused", about: nameOfNode(at: connection), clusterNameMismatchReason,
                    remedy: Peers.clusterNameMismatchRemedy)
            case .protocolMismatch(let text):
                warn("peer-refused", about: about, "the peer does not use the Baton protocol (\(text))")
            case .connection(.timedOut): warn("peer-refused", about: about, "the peer did not finish the handshake")
            case .connection: break  // probes and health checks connect and close at once
            }
            return nil
        }
        var reader = WireReader()
        do throws(HelloError) {
            let theirs = try await reader.readHello(from: connection, deadline)
            let spoken = helloValidator.protocols
            let (refusal, remedy, cause) = refusal(of: theirs, on: connection)
            try await sendHello(hello(to: theirs.from, refusal: refusal ?? "", cause), on: connection, deadline)
            guard let refusal else {
                return GreetedConnection(
                    connection: connection, hello: theirs, secretFingerprint: secret, reader: reader)
            }
            if refusal.isEmpty { return nil }
            if isAddressedToOtherReplica(theirs) { connection.write(Wire.notHere) }
            adoptPeerClusterVersion(theirs)
            if !isOtherVersion(theirs, than: spoken) {
                warn("peer-refused", about: "\(theirs.from.node) (\(about))", refusal, remedy: remedy, cause: cause)
            }
            // Close gracefully, because a reset could discard the refusal before the peer reads it.
            await connection.closeGracefully(deadline: deadline)
        } catch {
            switch error {
            case .malformed(let reason): warn("peer-refused", about: about, reason)
            case .timedOut: warn("peer-refused", about: about, "the peer sent no greeting")
            case .connectionClosed: break
            case .joinRequest:
                connection.write(await joinResponder?(about) ?? [])
                await connection.closeGracefully(deadline: Clock.instant() + JoinProtocol.timeout)
            }
        }
        return nil
    }

    /// Validates a `Hello`. `words` is nil if it is accepted, and empty if it came from this process.
    private func refusal(of hello: Hello, on connection: Connection) -> (
        words: String?, remedy: String, cause: Hello.RefusalCause
    ) {
        if hello.from == settings.localReplica, hello.incarnation == settings.incarnation { return ("", "", .other) }
        do throws(HelloValidator.Refusal) {
            try validate(hello, acceptedOn: connection)
            return (nil, "", .other)
        } catch {
            return (describe(for: error, hello), Peers.remedy(for: error), cause(of: error, hello))
        }
    }

    /// The connection's remote IP address, with a node's name if exactly one is known to listen there.
    private func nameOfNode(at connection: Connection) -> String {
        let host = connection.peer.host
        let names = Set(peers.values.filter { $0.verifiedEndpoint?.address == connection.peer.address }.map(\.id.node))
        // A loopback address identifies no node, because all nodes of one machine share it.
        guard let name = names.first, names.count == 1, connection.peer.address?.isLoopback == false else {
            return host
        }
        return "\(name) (\(host))"
    }

    private func isAddressedToOtherReplica(_ hello: Hello) -> Bool {
        hello.cluster == settings.cluster
            && (hello.toNode != settings.localReplica.node
                || hello.toDisk ?? settings.localReplica.disk != settings.localReplica.disk)
    }

    // MARK: Both sides

    /// Whether the nodes are compatible but have different active versions. Such a mismatch is temporary, so it is not logged.
    ///
    /// - Parameter spoken: This node's versions during the handshake. It may have adopted the peer's version since.
    private func isOtherVersion(_ hello: Hello, than spoken: ClosedRange<UInt32>) -> Bool {
        hello.cluster == settings.cluster && !hello.isTooOld && hello.sharedProtocol(with: spoken) != nil
            && hello.protocols.lowerBound != spoken.lowerBound
    }

    /// Adopts a peer's higher active cluster version. A member of an existing cluster never adopts a version from an unknown disk,
    /// because that peer may have finalized the version while it ran standalone.
    func adoptPeerClusterVersion(_ hello: Hello) {
        guard hello.cluster == settings.cluster, !hello.isTooOld,
            hello.protocols.lowerBound > helloValidator.protocols.lowerBound
        else { return }
        guard helloValidator.knows(hello.from) || isNewCluster() else {
            let reason =
                "node \(hello.from.node) uses cluster version \(hello.protocols.lowerBound), "
                + "which node \(settings.localReplica.node) has not finalized"
            return warn(
                "peer-refused", about: hello.from.node, reason,
                remedy: "start \(hello.from.node) with an empty data directory, or run baton cluster finalize")
        }
        feed(.versionActive(hello.protocols.lowerBound))
    }

    private var clusterNameMismatchReason: String {
        "the peer's cluster is not named '\(settings.cluster)': compare cluster.name"
    }

    func hello(
        to peer: ReplicaID?, refusal: String = "", _ cause: Hello.RefusalCause = .other
    ) -> Hello {
        Hello(
            cluster: settings.cluster, from: settings.localReplica, toNode: peer?.node ?? "", toDisk: peer?.disk,
            incarnation: settings.incarnation, previousIncarnation: settings.previousIncarnation,
            address: advertisedAddress,
            protocols: helloValidator.protocols, formats: settings.formatVersions, systemTime: Clock.systemNow().wall,
            refusal: refusal, refusalCause: cause, release: settings.release)
    }

    private func sendHello(_ hello: Hello, on connection: Connection, _ deadline: Instant) async throws(HelloError) {
        connection.write(Wire.encode(hello))
        do throws(ConnectionError) {
            try await connection.flush(until: .empty, deadline: deadline)
        } catch {
            throw HelloError(error)
        }
    }

    /// Sends a `Hello` with a refusal, and gives the peer a second to read it before closing.
    private func sendRefusal(_ connection: Connection, _ hello: Hello) async {
        connection.write(Wire.encode(hello))
        await connection.closeGracefully(deadline: Clock.instant() + .seconds(1))
    }
}

extension WireReader {
    mutating func readHello(from connection: Connection, _ deadline: Instant) async throws(HelloError) -> Hello {
        while true {
            do throws(MalformedBytes) {
                switch try next() {
                case .hello(let hello): return hello
                case .message: throw MalformedBytes("a message before the greeting")
                case nil: break
                }
            } catch {
                throw .malformed("protocol error: \(error.reason)")
            }
            do throws(ConnectionError) {
                guard try await connection.readMore(deadline: deadline) else {
                    throw ConnectionError.closed
                }
            } catch {
                throw HelloError(error)
            }
            if connection.input.withUnreadBytes({ $0.elementsEqual(JoinProtocol.request) }) { throw .joinRequest }
            connection.input.withUnreadBytes { push($0) }
            connection.input.consumeAll()
        }
    }
}

/// Why no `Hello` was received.
enum HelloError: Error {
    case malformed(String)
    case timedOut
    case connectionClosed
    /// The other side is `baton setup`, not a node.
    case joinRequest

    init(_ error: ConnectionError) {
        if case .timedOut = error { self = .timedOut } else { self = .connectionClosed }
    }

    var dialResult: Peers.DialResult {
        switch self {
        case .malformed(let reason): .rejected(reason, nil)
        case .timedOut: .unreachable("the peer accepted the connection but sent nothing (paused or overloaded?)")
        case .connectionClosed, .joinRequest: .closedBeforeHello("the peer accepted the connection and closed it")
        }
    }
}
