internal import Cluster
internal import EventLoop
internal import Primitives

/// Outgoing connections to peers: TCP connect, TLS handshake and the exchange of `Hello` messages.
extension Peers {
    enum DialResult: Sendable {
        case greeted(ReplicaID)
        /// The address leads to this process.
        case connectedToSelf
        /// Nothing listens at the address. Only this result can prove that a process is dead.
        case connectionRefused
        /// A timeout, or a routing or DNS error.
        case unreachable(String)
        /// The connection was accepted, but closed before the `Hello`.
        case closedBeforeHello(String)
        /// One side refused the other. The values are the reason and, if known, the peer.
        case rejected(String, ReplicaID?)
    }

    /// Connects to an address. `peer` is the node expected there, if known.
    func dial(_ address: HostPort, for peer: ReplicaID?, limits: Limits.DialTimeouts) async -> DialResult {
        do throws(ResolveError) {
            // One host name may resolve to several nodes.
            return await dial(address, at: shuffled(try await resolve(address)), for: peer, limits: limits)
        } catch {
            // The name service may be down while the peer is still where it was.
            guard let last = peer.flatMap({ peers[$0]?.verifiedEndpoint }),
                case .greeted(let met) = await dial(address, at: [last], for: peer, limits: limits)
            else { return .unreachable(error.description) }
            return .greeted(met)
        }
    }

    private func dial(
        _ address: HostPort, at targets: [SocketAddress], for peer: ReplicaID?, limits: Limits.DialTimeouts
    ) async
        -> DialResult
    {
        let connection: Connection
        switch await connect(to: targets, within: limits.connectTimeout) {
        case .failure(let failure): return failure.result
        case .success(let made): connection = made
        }
        guard !isStopped else {
            connection.abort()
            return .unreachable("stopped")
        }
        let deadline = Clock.instant() + limits.greetingTimeout
        setSocketOptions(connection)
        do throws(GreetingFailure) {
            let greeted = try await greetAsDialer(connection, peer, address, deadline)
            guard !isStopped else { throw GreetingFailure(dialResult: .unreachable("stopped")) }
            let adopted = adopt(greeted, .dialed)
            loop.spawnLocal { await adopted.run() }
            return .greeted(greeted.hello.from)
        } catch {
            connection.close()
            return error.dialResult
        }
    }

    private struct ConnectFailure: Error { var result: DialResult }

    /// Connects to the first address that accepts. The result is `.refused` only if all of them refuse.
    private func connect(to targets: [SocketAddress], within limit: Duration) async -> Result<
        Connection, ConnectFailure
    > {
        var failure = DialResult.connectionRefused
        for target in targets {
            do throws(ConnectionError) {
                let connection = try await Connection.connect(
                    to: target, from: sourceAddress(for: target), on: loop, deadline: Clock.instant() + limit)
                guard connection.isConnectedToItself else { return .success(connection) }
                connection.abort()
            } catch .refused {
                continue
            } catch .reset {
                failure = .closedBeforeHello("connection reset")
            } catch {
                failure = .unreachable(error.description)
            }
        }
        return .failure(ConnectFailure(result: failure))
    }

    /// The source address is the listening address, so that firewalls and peers see only one address for this node.
    private func sourceAddress(for target: SocketAddress) -> SocketAddress? {
        guard case .ip(let address, _) = settings.listen,
            HostPort(host: address.description, port: 0).isUnspecified == false
        else { return nil }
        switch (address, target.address) {
        case (.v4, .v4), (.v6, .v6): return .ip(address, port: 0)
        default: return nil
        }
    }

    func setSocketOptions(_ connection: Connection) {
        connection.limitUnsent(to: Limits.maximumKernelUnsentBytes)
        connection.failIfUnacknowledged(after: limits.idleDisconnectTimeout)
    }
}
