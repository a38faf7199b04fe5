internal import CLinux
internal import Glibc
internal import Primitives

/// A failure to listen on an address. The description suggests a remedy.
package struct ListenError: Error, Hashable, Sendable, CustomStringConvertible {
    package let address: SocketAddress
    package let errorNumber: Int32

    package var description: String {
        let reason =
            switch errorNumber {
            case EADDRINUSE: "in use by another process (stop it, or choose another port)"
            case EACCES, EPERM: "not permitted (ports below 1024 need root or CAP_NET_BIND_SERVICE)"
            case EADDRNOTAVAIL: "not an address of this machine"
            case ENOENT: "its directory does not exist"
            default: textOfError(errorNumber)
            }
        return "\(address): \(reason)"
    }
}

/// A listening socket, TCP or Unix. Confined to its loop.
package final class Listener {
    /// How many connections the kernel queues until they are accepted.
    static let backlog: Int32 = 4096
    /// The limit on connections accepted in one turn of the loop, so that a flood of them cannot starve other work.
    static let maximumAcceptsPerTurn = 64
    /// How long to wait when the process or the machine is out of descriptors.
    static let descriptorExhaustionPause = Duration.milliseconds(100)

    /// The bound address, with the port that the system chose if 0 was requested.
    package let boundAddress: SocketAddress
    package let loop: Loop
    private let core: LoopCore
    private var descriptor: Descriptor?
    private let rawDescriptor: Int32
    private var epollToken: UInt64 = 0
    package private(set) var isListening = false
    private var mayHavePendingConnections = false
    private var acceptWaiter: UnsafeContinuation<Void, Never>?
    private var acceptPauseTimer: TimerToken?
    private var budgetTurnNumber: UInt64 = 0
    private var acceptedThisTurn = 0
    /// Identifies the Unix socket's file, so that `close` does not remove a newer file that another listener created at that path.
    private var socketFileIdentity: (device: dev_t, inode: ino_t)?
    private var closeReason: ConnectionError?
    /// Whether this listener replaces another of this process that has the same port and an overlapping address.
    private let replacesListener: Bool

    /// Binds the socket and, unless `listens` is false, starts listening. Connections are refused until the socket listens. A stale
    /// Unix socket file is replaced, and the new file gets the permissions in `mode`.
    ///
    /// - Parameter predecessors: Listeners with the same port on overlapping addresses. Close them before this one
    ///   listens.
    package init(
        address: SocketAddress, on loop: Loop, mode: UInt32 = 0o600, listens: Bool = true,
        after predecessors: [Listener] = []
    ) throws(ListenError) {
        self.loop = loop
        core = loop.core
        replacesListener = !predecessors.isEmpty
        let descriptor = try Descriptor.makeStreamSocket(family: address.family) {
            ListenError(address: address, errorNumber: $0.errorNumber)
        }
        switch address {
        case .ip(let ip, _):
            descriptor.setSocketOption(SO_REUSEADDR, level: SOL_SOCKET)
            if case .v6 = ip { descriptor.setSocketOption(Int32(IPV6_V6ONLY), level: Int32(IPPROTO_IPV6)) }
            // Linux allows both sockets to be bound if both set SO_REUSEPORT (socket(7)).
            for predecessor in predecessors { predecessor.sharePort(true) }
            if replacesListener { descriptor.setSocketOption(SO_REUSEPORT, level: SOL_SOCKET) }
        case .unix(let path):
            Listener.removeStaleSocketFile(path, address)
            fchmod(descriptor.raw, mode)  // so that the file never has a wider mode
        }
        guard address.withRaw({ Glibc.bind(descriptor.raw, $0, $1) }) == 0 else {
            throw ListenError(address: address, errorNumber: errno)
        }
        boundAddress = SocketAddress(of: descriptor.raw, by: { getsockname($0, $1, $2) }) ?? address
        rawDescriptor = descriptor.raw
        self.descriptor = consume descriptor
        if case .unix(let path) = address {
            var status = stat()
            if stat(path, &status) == 0 { socketFileIdentity = (status.st_dev, status.st_ino) }
        }
        if listens { try listen() }
    }

    /// Starts listening. If another process has taken the address since `init`, this closes the listener and throws.
    package func listen() throws(ListenError) {
        guard closeReason == nil, !isListening else { return }
        guard Glibc.listen(rawDescriptor, Listener.backlog) == 0 else {
            let number = errno
            close()
            throw ListenError(address: boundAddress, errorNumber: number)
        }
        do {
            let events = EPOLLIN.rawValue | EPOLLET.rawValue
            epollToken = try core.register(.listener(.passUnretained(self)), descriptor: rawDescriptor, events: events)
            isListening = true
            if replacesListener { sharePort(false) }
        } catch {
            close()
            throw ListenError(address: boundAddress, errorNumber: error.errorNumber)
        }
    }

    deinit { close() }

    package var isClosed: Bool { closeReason != nil }

    /// Waits for the next connection. Throws `closed` after `close()`, or `cancelled` if the task is cancelled, which
    /// leaves the listener open.
    package func accept() async throws(ConnectionError) -> Connection {
        while true {
            if let closeReason { throw closeReason }
            if Task.isCancelled { throw .cancelled }
            if budgetTurnNumber != core.turnNumber {
                budgetTurnNumber = core.turnNumber
                acceptedThisTurn = 0
            }
            guard acceptedThisTurn < Listener.maximumAcceptsPerTurn else {
                await withUnsafeContinuation { core.postpone($0) }
                continue
            }
            if let connection = acceptNow() {
                acceptedThisTurn += 1
                return connection
            }
            precondition(acceptWaiter == nil, "two tasks accept from one listener")
            let loop = loop
            let token = epollToken
            await withTaskCancellationHandler {
                await withUnsafeContinuation { continuation in
                    acceptWaiter = continuation
                    if closeReason != nil || mayHavePendingConnections && acceptPauseTimer == nil {
                        resumeAcceptWaiter()
                    }
                }
            } onCancel: {
                loop.post { $0.core.listener(token)?.resumeAcceptWaiter() }
            }
        }
    }

    /// Accepts connections until the listener is closed or the task is cancelled, and runs `body` for each in its own
    /// task. At most `limit` run at once; further clients wait in the backlog. Each connection is closed when its body
    /// returns, and this method returns after the last one.
    package func serve(limit: Int = .max, _ body: @escaping (Connection) async -> Void) async {
        let count = ActiveConnectionCounter()
        let serving = LoopConfined(ServeContext(activeConnections: count, body: body))
        await withDiscardingTaskGroup { group in
            while true {
                if count.running >= limit { await count.waitUntilBelow(limit) }
                guard let connection = try? await accept() else { break }
                count.running += 1
                let accepted = LoopConfined(connection)
                group.addTask(executorPreference: loop.executor) { [loop] in await loop.run(serving, accepted) }
            }
        }
    }

    /// Sets SO_REUSEPORT, which lets another socket of the same user with that option bind the same port.
    package func sharePort(_ isShared: Bool) {
        guard closeReason == nil else { return }
        var value: Int32 = isShared ? 1 : 0
        setsockopt(rawDescriptor, SOL_SOCKET, SO_REUSEPORT, &value, socklen_t(MemoryLayout<Int32>.size))
    }

    /// Stops accepting. Connections that were already accepted stay open.
    package func close() {
        guard closeReason == nil else { return }
        closeReason = .closed
        if isListening { core.unregister(epollToken, descriptor: rawDescriptor) }
        descriptor = nil
        if let acceptPauseTimer { loop.cancel(acceptPauseTimer) }
        if case .unix(let path) = boundAddress, let socketFileIdentity {
            var status = stat()
            if stat(path, &status) == 0, status.st_dev == socketFileIdentity.device,
                status.st_ino == socketFileIdentity.inode
            {
                unlink(path)
            }
        }
        resumeAcceptWaiter()
    }

    // MARK: -

    func handleEvents() {
        mayHavePendingConnections = true
        if acceptPauseTimer == nil { resumeAcceptWaiter() }
    }

    func resumeAcceptWaiter() {
        guard let continuation = acceptWaiter else { return }
        acceptWaiter = nil
        continuation.resume()
    }

    private func acceptNow() -> Connection? {
        while mayHavePendingConnections, acceptPauseTimer == nil {
            var storage = sockaddr_storage()
            var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
            let accepted = withUnsafeMutablePointer(to: &storage) {
                $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                    accept4(rawDescriptor, $0, &length, Int32(SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue))
                }
            }
            if accepted >= 0 {
                let peer = SocketAddress(storage, length: length) ?? .unix("")
                if let connection = try? Connection(adopting: Descriptor(owning: accepted), peer: peer, on: loop) {
                    return connection
                }
                continue
            }
            switch errno {
            case EAGAIN: mayHavePendingConnections = false
            case EMFILE, ENFILE, ENOBUFS, ENOMEM: pauseAccepting()
            case EBADF, EINVAL, ENOTSOCK, EOPNOTSUPP:
                // The socket is permanently unusable, so close the listener and make `accept` throw.
                let error = SystemError("accept")
                close()
                closeReason = .system(error)
            default: continue  // EINTR, or the peer is already gone (ECONNABORTED and similar, accept(2))
            }
        }
        return nil
    }

    /// Pauses accepting while descriptors are exhausted. New connections wait in the kernel's backlog.
    private func pauseAccepting() {
        let token = epollToken
        acceptPauseTimer = loop.scheduleTimer(at: Clock.instant() + Listener.descriptorExhaustionPause) { [core] in
            guard let listener = core.listener(token) else { return }
            listener.acceptPauseTimer = nil
            listener.resumeAcceptWaiter()
        }
    }

    /// Removes a Unix socket's file if no process is listening on it.
    private static func removeStaleSocketFile(_ path: String, _ address: SocketAddress) {
        guard let probe = try? Descriptor.makeStreamSocket(family: AF_UNIX, { $0 }) else { return }
        let refused = address.withRaw { Glibc.connect(probe.raw, $0, $1) != 0 && errno == ECONNREFUSED }
        if refused { unlink(path) }
    }
}

extension SocketAddress {
    /// Whether the addresses conflict for listening: they have the same port and family, and one is the wildcard
    /// address.
    package func overlaps(_ other: SocketAddress) -> Bool {
        guard case .ip(let address, let port) = self, case .ip(let otherAddress, port) = other else { return false }
        return family == other.family && (address.isUnspecified || otherAddress.isUnspecified)
    }
}

extension IPAddress {
    /// Whether this is the wildcard address, `0.0.0.0` or `::`.
    var isUnspecified: Bool {
        switch self {
        case .v4(0), .v6(high: 0, low: 0, scope: _): true
        default: false
        }
    }
}

/// Counts the running connections of one `serve` call, and holds the accepting task while it waits for one to end.
private final class ActiveConnectionCounter {
    var running = 0
    private var waiter: UnsafeContinuation<Void, Never>?

    func waitUntilBelow(_ limit: Int) async {
        await withUnsafeContinuation { continuation in
            if running < limit { continuation.resume() } else { waiter = continuation }
        }
    }

    func decrement() {
        running -= 1
        let continuation = waiter
        waiter = nil
        continuation?.resume()
    }
}

private struct ServeContext {
    let activeConnections: ActiveConnectionCounter
    let body: (Connection) async -> Void
}

extension Loop {
    fileprivate func run(_ serving: LoopConfined<ServeContext>, _ accepted: LoopConfined<Connection>) async {
        await serving.value.body(accepted.value)
        accepted.value.close()
        serving.value.activeConnections.decrement()
    }
}
