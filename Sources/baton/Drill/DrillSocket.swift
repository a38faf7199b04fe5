internal import CLinux
internal import EventLoop
internal import Glibc

/// A stream connection of `baton send` or `baton sink`: subclasses get the bytes that came and append what is to go.
class DrillSocket: DrillSource {
    unowned let loop: DrillLoop
    /// What waits to be sent. `flush` sends all of it with one call.
    var output: [UInt8] = []
    /// All bytes ever given to the kernel, for 'was the final dot sent?'.
    private(set) var sentBytes = 0
    private(set) var isClosed = false
    private var sent = 0
    private var isWatchingOutput = false
    /// What `received` left, such as half a line.
    private var rest: [UInt8] = []
    /// Nil without TLS.
    private(set) var tls: TLSStream?
    private var isShakingHands: Bool

    init(descriptor: Int32, loop: DrillLoop, isConnecting: Bool = false, tls: TLSStream? = nil) {
        self.loop = loop
        self.tls = tls
        isShakingHands = tls != nil
        super.init(descriptor: descriptor)
        isWatchingOutput = isConnecting
        loop.add(self, writable: isConnecting)
        var on: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &on, socklen_t(MemoryLayout<Int32>.size))
    }

    /// Takes what came, and says how much of it is done with; the rest comes again with more behind it.
    func received(_ bytes: UnsafeRawBufferPointer) -> Int { bytes.count }

    /// The peer closed, or the connection failed; `why` is for people.
    func lost(_ why: String) {}

    final override func readable() {
        tls?.note(hasInput: true)
        if isShakingHands { return shakeHands() }
        // A closed or failed connection is seen here; ready output or a refused connect there.
        let count: Int
        switch tls?.read(into: loop.scratch) ?? receive() {
        case .moved(let moved): count = moved
        case .wouldBlock: return
        case .end: return end("the peer closed the connection")
        case .failed(.reset(let number)): return end(DrillSocket.text(of: number))
        case .failed(let error): return end(error.description)
        }
        if rest.isEmpty {
            let bytes = UnsafeRawBufferPointer(rebasing: loop.scratch[0..<count])
            let taken = received(bytes)
            if taken < count, !isClosed { rest.append(contentsOf: UnsafeRawBufferPointer(rebasing: bytes[taken...])) }
        } else {
            rest.append(contentsOf: UnsafeRawBufferPointer(rebasing: loop.scratch[0..<count]))
            let taken = rest.withUnsafeBytes { received($0) }
            rest.removeFirst(min(taken, rest.count))
        }
    }

    private func receive() -> Connection.Step {
        let count = recv(descriptor, loop.scratch.baseAddress, loop.scratch.count, 0)
        if count > 0 { return .moved(count) }
        if count == 0 { return .end }
        return errno == EAGAIN || errno == EINTR ? .wouldBlock : .failed(.reset(errno))
    }

    private func transmit(_ bytes: UnsafeRawBufferPointer) -> Connection.Step {
        let count = send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
        if count >= 0 { return .moved(count) }
        return errno == EAGAIN || errno == EINTR ? .wouldBlock : .failed(.reset(errno))
    }

    private func end(_ why: String) {
        close()
        lost(why)
    }

    /// Starts a client handshake on a plaintext connection. Output waits until the handshake is complete.
    final func startTLS(_ context: TLSClientContext) {
        do throws(ConnectionError) { tls = try TLSStream(client: context, descriptor: descriptor) } catch {
            return end(error.description)
        }
        isShakingHands = true
        tls?.note(hasRoom: true)
        shakeHands()
    }

    private func shakeHands() {
        switch tls?.handshake() ?? .done {
        case .done:
            isShakingHands = false
            flush()
        case .needsInput: watchOutput(false)
        case .needsRoom: watchOutput(true)
        case .failed(let error): end(error.description)
        }
    }

    override func writable() {
        if isClosed { return }
        tls?.note(hasRoom: true)
        if isShakingHands { return shakeHands() }
        if output.isEmpty {
            watchOutput(false)
        } else {
            flush()
        }
    }

    final func flush() {
        if isShakingHands { return }
        while sent < output.count, !isClosed {
            let step = output.withUnsafeBytes { bytes in
                let rest = UnsafeRawBufferPointer(rebasing: bytes[sent...])
                return tls?.write(rest) ?? transmit(rest)
            }
            guard case .moved(let count) = step else {
                // An error shows at the next read, with whatever the peer said before it.
                if case .wouldBlock = step { return watchOutput(true) }
                return watchOutput(false)
            }
            sent += count
            sentBytes += count
        }
        output.removeAll(keepingCapacity: output.capacity < 1 << 20)
        sent = 0
        watchOutput(false)
    }

    /// All bytes given to the kernel once what is in `output` now has gone too.
    final var queuedBytes: Int { sentBytes + output.count - sent }

    final func close() {
        guard !isClosed else { return }
        isClosed = true
        loop.remove(self)
    }

    private func watchOutput(_ wanted: Bool) {
        guard wanted != isWatchingOutput, !isClosed else { return }
        isWatchingOutput = wanted
        loop.watch(self, writable: wanted)
    }

    static func text(of number: Int32) -> String { String(cString: strerror(number)) }
}

extension SocketAddress {
    /// Reads `127.0.0.1:25`, `[::1]:25`, `name:25`; a name is looked up once, at the start.
    init?(lookingUp text: String) {
        guard let (host, port) = SocketAddress.splitHostPort(text),
            let first = try? SocketAddress.lookUp(host, port: port).first
        else { return nil }
        self = first
    }

    /// A socket that is connecting, or nil when the system has none left or refuses at once.
    func connect() -> Int32? {
        guard let descriptor = socket() else { return nil }
        let result = connect(descriptor)
        if result == 0 || errno == EINPROGRESS { return descriptor }
        close(descriptor)
        return nil
    }

    /// A listening socket and its port; on failure the words of the system.
    func listen() -> (descriptor: Int32, port: UInt16, failure: String?) {
        guard let descriptor = socket() else { return (-1, 0, DrillSocket.text(of: errno)) }
        var on: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, socklen_t(MemoryLayout<Int32>.size))
        guard bind(descriptor) == 0, Glibc.listen(descriptor, 4096) == 0 else {
            defer { close(descriptor) }
            return (-1, 0, DrillSocket.text(of: errno))
        }
        return (descriptor, SocketAddress(of: descriptor)?.port ?? 0, nil)
    }

    private func socket() -> Int32? {
        let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
        let descriptor = Glibc.socket(family, type, 0)
        return descriptor < 0 ? nil : descriptor
    }
}
