internal import CLinux
internal import Glibc
internal import Primitives

/// A failure to listen on an address. The description suggests a remedy.
package struct ListenError: Error, Hashable, Sendable, CustomStringConvertible {
    package let address: SocketAddress
    package let number: Int32

    package var description: String {
        let reason =
            switch number {
            case EADDRINUSE: "in use by another process (stop it, or choose another port)"
            case EACCES, EPERM: "not permitted (ports below 1024 need root or CAP_NET_BIND_SERVICE)"
            case EADDRNOTAVAIL: "not an address of this machine"
            case ENOENT: "its directory does not exist"
            default: textOfError(number)
            }
        return "\(address): \(reason)"
    }
}

/// A listening socket, TCP or Unix. Confined to its loop.
package final class Listener {
    /// How many connections the kernel queues until they are accepted.
    static let backlog: Int32 = 4096
    /// The limit on connections accepted in one turn of the loop, so that a flood of them cannot starve other work.
    static let acceptedPerTurn = 64
    /// How long to wait when the process or the machine is out of descriptors.
    static let pauseWhenExhausted = Duration.milliseconds(100)

    /// The bound address, with the port that the system chose if 0 was requested.
    package let boundAddress: SocketAddress
    package let loop: Loop
    private let core: LoopCore
    private var descriptor: Descriptor?
    private let raw: Int32
    private var token: UInt64 = 0
    package private(set) var isListening = false
    private var readable = false
    private var acceptor: UnsafeContinuation<Void, Never>?
    private var pause: TimerToken?
    private var turn: UInt64 = 0
    private var acceptedThisTurn = 0
    /// Identifies the Unix socket's file, so that `close` does not remove a newer file that another listener created at that path.
    private var file: (device: dev_t, inode: ino_t)?
    private var closedBecause: ConnectionError?
    /// Whether this listener replaces another of this process that has the same port and an overlapping address.
    private let isSuccessor: Bool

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
        isSuccessor = !predecessors.isEmpty
        let descriptor = try Descriptor.stream(family: address.family) {
            ListenError(address: address, number: $0.number)
        }
        switch address {
        case .ip(let ip, _):
            descriptor.set(SO_REUSEADDR, level: SOL_SOCKET)
            if case .v6 = ip { descriptor.set(Int32(IPV6_V6ONLY), level: Int32(IPPROTO_IPV6)) }
            // Linux allows both sockets to be bound if both set SO_REUSEPORT (socket(7)).
            for predecessor in predecessors { predecessor.sharePort(true) }
            if isSuccessor { descriptor.set(SO_REUSEPORT, level: SOL_SOCKET) }
        case .unix(let path):
            Listener.removeLeftover(path, address)
            fchmod(descriptor.raw, mode)  // so that the file never has a wider mode
        }
        guard address.withRaw({ Glibc.bind(descriptor.raw, $0, $1) }) == 0 else {
            throw ListenError(address: address, number: errno)
        }
        boundAddress = SocketAddress(of: descriptor.raw, by: { getsockname($0, $1, $2) }) ?? address
        raw = descriptor.raw
        self.descriptor = consume descriptor
        if case .unix(let path) = address {
            var status = stat()
            if stat(path, &status) == 0 { file = (status.st_dev, status.st_ino) }
        }
        if listens { try listen() }
    }

    /// Starts listening. If another process has taken the address since `init`, this closes the listener and throws.
    package func listen() throws(ListenError) {
        guard closedBecause == nil, !isListening else { return }
        guard Glibc.listen(raw, Listener.backlog) == 0 else {
            let number = errno
            close()
            throw ListenError(address: boundAddress, number: number)
        }
        do {
            let events = EPOLLIN.rawValue | EPOLLET.rawValue
            token = try core.register(.listener(.passUnretained(self)), descriptor: raw, events: events)
            isListening = true
            if isSuccessor { sharePort(false) }
        } catch {
            close()
            throw ListenError(address: boundAddress, number: error.number)
        }
    }

    deinit { close() }

    package var isClosed: Bool { closedBecause != nil }

    /// Waits for the next connection. Throws `closed` after `close()`, or `cancelled` if the task is cancelled, which
    /// leaves the listener open.
    package func accept() async throws(ConnectionError) -> Connection {
        while true {
            if let closedBecause { throw closedBecause }
            if Task.isCancelled { throw .cancelled }
            if turn != core.turn {
                turn = core.turn
                acceptedThisTurn = 0
            }
            guard acceptedThisTurn < Listener.acceptedPerTurn else {
                await withUnsafeContinuation { core.postpone($0) }
                continue
            }
            if let connection = acceptNow() {
                acceptedThisTurn += 1
                return connection
            }
            precondition(acceptor == nil, "two tasks accept from one listener")
            let loop = loop
            let token = token
            await withTaskCancellationHandler {
                await withUnsafeContinuation { continuation in
                    acceptor = continuation
                    if closedBecause != nil || readable && pause == nil { resume() }
                }
            } onCancel: {
                loop.post { $0.core.listener(token)?.resume() }
            }
        }
    }

    /// Accepts connections until the listener is closed or the task is cancelled, and runs `body` for each in its own
    /// task. At most `limit` run at once; further clients wait in the backlog. Each connection is closed when its body
    /// returns, and this method returns after the last one.
    package func serve(limit: Int = .max, _ body: @escaping (Connection) async -> Void) async {
        let count = ServeCount()
        let serving = OnLoop(Serving(count: count, body: body))
        await withDiscardingTaskGroup { group in
            while true {
                if count.running >= limit { await count.untilBelow(limit) }
                guard let connection = try? await accept() else { break }
                count.running += 1
                let accepted = OnLoop(connection)
                group.addTask(executorPreference: loop.executor) { [loop] in await loop.run(serving, accepted) }
            }
        }
    }

    /// Sets SO_REUSEPORT, which lets another socket of the same user with that option bind the same port.
    package func sharePort(_ isShared: Bool) {
        guard closedBecause == nil else { return }
        var value: Int32 = isShared ? 1 : 0
        setsockopt(raw, SOL_SOCKET, SO_REUSEPORT, &value, socklen_t(MemoryLayout<Int32>.size))
    }

    /// Stops accepting. Connections that were already accepted stay open.
    package func close() {
        guard closedBecause == nil else { return }
        closedBecause = .closed
        if isListening { core.unregister(token, descriptor: raw) }
        descriptor = nil
        if let pause { loop.cancel(pause) }
        if case .unix(let path) = boundAddress, let file {
            var status = stat()
            if stat(path, &status) == 0, status.st_dev == file.device, status.st_ino == file.inode { unlink(path) }
        }
        resume()
    }

    // MARK: -

    func handleEvents() {
        readable = true
        if pause == nil { resume() }
    }

    func resume() {
        guard let continuation = acceptor else { return }
        acceptor = nil
        continuation.resume()
    }

    private func acceptNow() -> Connection? {
        while readable, pause == nil {
            var storage = sockaddr_storage()
            var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
            let accepted = withUnsafeMutablePointer(to: &storage) {
                $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                    accept4(raw, $0, &length, Int32(SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue))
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
            case EAGAIN: readable = false
            case EMFILE, ENFILE, ENOBUFS, ENOMEM: pauseAccepting()
            case EBADF, EINVAL, ENOTSOCK, EOPNOTSUPP:
                // The socket is permanently unusable, so close the listener and make `accept` throw.
                let error = SystemError("accept")
                close()
                closedBecause = .system(error)
            default: continue  // EINTR, or the peer is already gone (ECONNABORTED and similar, accept(2))
            }
        }
        return nil
    }

    /// Pauses accepting while descriptors are exhausted. New connections wait in the kernel's backlog.
    private func pauseAccepting() {
        let token = token
        pause = loop.timer(at: Clock.instant() + Listener.pauseWhenExhausted) { [core] in
            guard let listener = core.listener(token) else { return }
            listener.pause = nil
            listener.resume()
        }
    }

    /// Removes a Unix socket's file if no process is listening on it.
    private static func removeLeftover(_ path: String, _ address: SocketAddress) {
        guard let probe = try? Descriptor.stream(family: AF_UNIX, { $0 }) else { return }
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
private final class ServeCount {
    var running = 0
    private var waiter: UnsafeContinuation<Void, Never>?

    func untilBelow(_ limit: Int) async {
        await withUnsafeContinuation { continuation in
            if running < limit { continuation.resume() } else { waiter = continuation }
        }
    }

    func ended() {
        running -= 1
        let continuation = waiter
        waiter = nil
        continuation?.resume()
    }
}

private struct Serving {
    let count: ServeCount
    let body: (Connection) async -> Void
}

extension Loop {
    fileprivate func run(_ serving: OnLoop<Serving>, _ accepted: OnLoop<Connection>) async {
        await serving.value.body(accepted.value)
        accepted.value.close()
        serving.value.count.ended()
    }
}
