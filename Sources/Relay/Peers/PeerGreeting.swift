internal import Cluster
internal import EventLoop
internal import Primitives

/// The beginning of a connection, until both ends know whom they speak to (`protocol.md`, 'Addressed').
///
///     dialer                                   acceptor
///     TLS handshake by the cluster's secret: whoever lacks it gets no further
///     Hello (whom it means, if it knows)  ───▶ judges it
///     judges it                           ◀─── Hello (with what it has against the other, in words)
///     Hello with a refusal, if so         ───▶
struct GreetingFailure: Error {
    let dialed: Peers.Dialed
}

/// A connection whose ends know whom they speak to.
struct Greeted {
    let connection: Connection
    /// What the other end said of itself.
    let hello: Hello
    /// The name of the secret that both showed.
    let secret: String
    /// With what came behind the greeting.
    let reader: WireReader
}

extension Peers {
    // MARK: The dialer

    func greetAsDialer(
        _ connection: Connection, _ peer: ReplicaID?, _ address: HostPort, _ deadline: Instant
    ) async throws(GreetingFailure) -> Greeted {
        let about = peer.map { "\($0.node) (\(address))" } ?? address.description
        let secret: String
        do throws(PresharedTLSError) {
            secret = try await connection.startTLS(preshared: secrets.tls, as: .client, deadline: deadline)
        } catch {
            throw GreetingFailure(dialed: explain(error, at: about))
        }
        var reader = WireReader()
        let spoken = acquaintances.protocols
        let theirs: Hello
        do throws(GreetingTrouble) {
            try await say(hello(to: peer), on: connection, deadline)
            theirs = try await hear(&reader, on: connection, deadline)
        } catch {
            if case .nonsense(let reason) = error { complain("peer-refused", about: about, reason) }
            throw GreetingFailure(dialed: error.dialed)
        }
        guard theirs.from != settings.me || theirs.incarnation != settings.incarnation else {
            throw GreetingFailure(dialed: .ourselves)
        }
        learnVersion(theirs)
        guard theirs.refusal.isEmpty else {
            if !isOtherVersion(theirs, than: spoken) {
                turnedAway(
                    by: "\(theirs.from.node) (\(address))", theirs.refusal, cause: theirs.refusalCause)
            }
            // Its own name is believed only so far as to ask for the right disk the next time.
            throw GreetingFailure(
                dialed: .turnedAway(theirs.refusal, peer?.node == theirs.from.node ? theirs.from : nil))
        }
        do throws(Acquaintances.Refusal) {
            try judge(theirs)
        } catch {
            let reason = words(for: error, theirs)
            if !isOtherVersion(theirs, than: spoken) {
                complain(
                    "peer-refused", about: "\(theirs.from.node) (\(address))", reason, remedy: Peers.remedy(for: error),
                    cause: cause(of: error, theirs))
            }
            await dismiss(connection, hello(to: theirs.from, refusal: reason, cause(of: error, theirs)))
            throw GreetingFailure(dialed: .turnedAway(reason, nil))
        }
        return Greeted(connection: connection, hello: theirs, secret: secret, reader: reader)
    }

    private func explain(_ error: PresharedTLSError, at about: String) -> Dialed {
        switch error {
        case .noSharedKey:
            let reason = "the cluster secrets do not match: compare cluster.secretFiles"
            turnedAway(by: about, reason, remedy: Peers.sameSecret)
            return .turnedAway(reason, nil)
        case .otherContext:
            turnedAway(by: about, otherName, remedy: Peers.sameName)
            return .turnedAway(otherName, nil)
        case .otherProtocol(let text):
            let reason = "no Baton node responds at this address (\(text))"
            complain("peer-refused", about: about, reason, remedy: "correct cluster.peers")
            return .turnedAway(reason, nil)
        case .connection(let error): return GreetingTrouble(error).dialed
        }
    }

    // MARK: The acceptor

    /// A connection that was accepted, from its first byte to its end.
    func accept(_ connection: Connection) async {
        guard !isStopped else { return }
        admit(connection)
        tune(connection)
        let deadline = Clock.instant() + limits.greeting
        let greeted = await greetAsAcceptor(connection, deadline)
        dismiss(connection)
        // Another version may have become active since it was judged.
        guard let greeted, connection.isOpen, !isStopped,
            !isOtherVersion(greeted.hello, than: acquaintances.protocols)
        else { return }
        await adopt(greeted, .accepted).run()
    }

    private func greetAsAcceptor(_ connection: Connection, _ deadline: Instant) async -> Greeted? {
        // Its port is another one each time.
        let about = connection.peer.host
        let secret: String
        do throws(PresharedTLSError) {
            secret = try await connection.startTLS(preshared: secrets.tls, as: .server, deadline: deadline)
        } catch {
            switch error {
            case .noSharedKey:
                complain(
                    "peer-refused", about: nameOfNode(at: connection), "the peer does not have the cluster secret",
                    remedy: Peers.sameSecret)
            case .otherContext:
                complain("peer-refused", about: nameOfNode(at: connection), otherName, remedy: Peers.sameName)
            case .otherProtocol(let text):
                complain("peer-refused", about: about, "the peer does not use the Baton protocol (\(text))")
            case .connection(.timedOut): complain("peer-refused", about: about, "the peer did not finish the handshake")
            case .connection: break  // knocks, and checks by machines: they connect and go
            }
            return nil
        }
        var reader = WireReader()
        do throws(GreetingTrouble) {
            let theirs = try await hear(&reader, on: connection, deadline)
            let spoken = acquaintances.protocols
            let (refusal, remedy, cause) = refusal(of: theirs)
            try await say(hello(to: theirs.from, refusal: refusal ?? "", cause), on: connection, deadline)
            guard let refusal else {
                return Greeted(connection: connection, hello: theirs, secret: secret, reader: reader)
            }
            if refusal.isEmpty { return nil }
            if isMeantForAnother(theirs) { connection.write(Wire.encode(.notHere)) }
            learnVersion(theirs)
            if !isOtherVersion(theirs, than: spoken) {
                complain("peer-refused", about: "\(theirs.from.node) (\(about))", refusal, remedy: remedy, cause: cause)
            }
            // Not closed at once: a reset would take the answer with it.
            await connection.finish(deadline: deadline)
        } catch {
            switch error {
            case .nonsense(let reason): complain("peer-refused", about: about, reason)
            case .timedOut: complain("peer-refused", about: about, "the peer sent no greeting")
            case .ended: break
            }
        }
        return nil
    }

    /// Nil: it is believed. Empty: it is this very process.
    private func refusal(of hello: Hello) -> (words: String?, remedy: String, cause: Hello.RefusalCause) {
        if hello.from == settings.me, hello.incarnation == settings.incarnation { return ("", "", .other) }
        do throws(Acquaintances.Refusal) {
            try judge(hello)
            return (nil, "", .other)
        } catch {
            return (words(for: error, hello), Peers.remedy(for: error), cause(of: error, hello))
        }
    }

    /// Its address, with the name of the node that is known to listen at it, if it is one.
    private func nameOfNode(at connection: Connection) -> String {
        let host = connection.peer.host
        let names = Set(peers.values.filter { $0.door?.address == connection.peer.address }.map(\.id.node))
        // All nodes of one machine share the loopback address.
        guard let name = names.first, names.count == 1, connection.peer.address?.isLoopback == false else {
            return host
        }
        return "\(name) (\(host))"
    }

    private func isMeantForAnother(_ hello: Hello) -> Bool {
        hello.cluster == settings.cluster
            && (hello.toNode != settings.me.node || hello.toDisk ?? settings.me.disk != settings.me.disk)
    }

    // MARK: Both

    /// Passes in a moment, by itself: nobody need hear of it.
    ///
    /// - Parameter spoken: What this node spoke as they greeted: it may have changed to the other's version since.
    private func isOtherVersion(_ hello: Hello, than spoken: ClosedRange<UInt32>) -> Bool {
        hello.cluster == settings.cluster && hello.sharedProtocol(with: spoken) != nil
            && hello.protocols.lowerBound != spoken.lowerBound
    }

    /// Adopts a peer's higher active version. A member of an existing cluster does not adopt it from an unknown disk: that node may
    /// have run on its own, where it finalized itself.
    func learnVersion(_ hello: Hello) {
        guard hello.cluster == settings.cluster, hello.protocols.lowerBound > acquaintances.protocols.lowerBound
        else { return }
        guard acquaintances.knows(hello.from) || isNewCluster() else {
            let reason =
                "node \(hello.from.node) uses cluster version \(hello.protocols.lowerBound), "
                + "which node \(settings.me.node) has not finalized"
            return complain(
                "peer-refused", about: hello.from.node, reason,
                remedy: "start \(hello.from.node) with an empty data directory, or run baton cluster finalize")
        }
        feed(.versionActive(hello.protocols.lowerBound))
    }

    private var otherName: String { "the peer's cluster is not named '\(settings.cluster)': compare cluster.name" }

    func hello(
        to peer: ReplicaID?, refusal: String = "", _ cause: Hello.RefusalCause = .other
    ) -> Hello {
        Hello(
            cluster: settings.cluster, from: settings.me, toNode: peer?.node ?? "", toDisk: peer?.disk,
            incarnation: settings.incarnation, previousIncarnation: settings.previousIncarnation, address: advertised,
            protocols: acquaintances.protocols, formats: settings.formats, wall: Clock.wall(), refusal: refusal,
            refusalCause: cause)
    }

    private func say(_ hello: Hello, on connection: Connection, _ deadline: Instant) async throws(GreetingTrouble) {
        connection.write(Wire.encode(hello))
        do throws(ConnectionError) {
            try await connection.flush(until: .empty, deadline: deadline)
        } catch {
            throw GreetingTrouble(error)
        }
    }

    private func hear(
        _ reader: inout WireReader, on connection: Connection, _ deadline: Instant
    ) async throws(GreetingTrouble) -> Hello {
        while true {
            do throws(MalformedBytes) {
                switch try reader.next() {
                case .hello(let hello): return hello
                case .message: throw MalformedBytes("a message before the greeting")
                case nil: break
                }
            } catch {
                throw .nonsense("protocol error: \(error.reason)")
            }
            do throws(ConnectionError) {
                guard try await connection.readMore(deadline: deadline) else {
                    throw ConnectionError.closed
                }
            } catch {
                throw GreetingTrouble(error)
            }
            connection.input.withUnreadBytes { reader.push($0) }
            connection.input.consumeAll()
        }
    }

    /// Says why, and waits until that is read.
    private func dismiss(_ connection: Connection, _ hello: Hello) async {
        connection.write(Wire.encode(hello))
        await connection.finish(deadline: Clock.instant() + .seconds(1))
    }
}

/// Why no `Hello` came.
enum GreetingTrouble: Error {
    case nonsense(String)
    case timedOut
    case ended

    init(_ error: ConnectionError) {
        if case .timedOut = error { self = .timedOut } else { self = .ended }
    }

    var dialed: Peers.Dialed {
        switch self {
        case .nonsense(let reason): .turnedAway(reason, nil)
        case .timedOut: .hung("the peer accepted the connection but sent nothing (paused or overloaded?)")
        case .ended: .endedEarly("the peer accepted the connection and closed it")
        }
    }
}
