internal import CLinux
internal import CommandSupport
internal import EventLoop
internal import Glibc

/// A non-blocking connection of `baton send` or `baton sink`. Subclasses override `consumeInput` and append to `output`.
class BufferedSocket: WatchedDescriptor {
    unowned let loop: CallbackLoop
    /// Bytes waiting to be sent by `flush`.
    var output: [UInt8] = []
    /// The total bytes written to the kernel, which tells whether a message's final dot was sent.
    private(set) var totalBytesSent = 0
    private(set) var isClosed = false
    private var outputOffset = 0
    private var isWatchingWritability = false
    /// Input that `consumeInput` has not consumed yet, such as half a line.
    private var unconsumedInput: [UInt8] = []
    /// Nil without TLS.
    private(set) var tls: TLSStream?
    private var isInHandshake: Bool

    init(descriptor: Int32, loop: CallbackLoop, isConnecting: Bool = false, tls: TLSStream? = nil) {
        self.loop = loop
        self.tls = tls
        isInHandshake = tls != nil
        super.init(descriptor: descriptor)
        isWatchingWritability = isConnecting
        loop.add(self, writable: isConnecting)
        var on: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &on, socklen_t(MemoryLayout<Int32>.size))
    }

    /// Handles input and returns how many bytes it consumed. The rest is passed again when more arrives.
    func consumeInput(_ bytes: UnsafeRawBufferPointer) -> Int { bytes.count }

    /// Called when the peer closes the connection or it fails. `why` is shown to the user.
    func handleDisconnect(_ why: String) {}

    final override func handleReadable() {
        tls?.recordReadiness(hasInput: true)
        if isInHandshake { return continueHandshake() }
        // A closed or failed connection is detected by this read.
        let count: Int
        switch tls?.read(into: loop.readBuffer) ?? receive() {
        case .transferred(let moved): count = moved
        case .wouldBlock: return
        case .endOfStream: return disconnect("the peer closed the connection")
        case .failed(.reset(let number)): return disconnect(BufferedSocket.errorDescription(of: number))
        case .failed(let error): return disconnect(error.description)
        }
        if unconsumedInput.isEmpty {
            let bytes = UnsafeRawBufferPointer(rebasing: loop.readBuffer[0..<count])
            let taken = consumeInput(bytes)
            if taken < count, !isClosed {
                unconsumedInput.append(contentsOf: UnsafeRawBufferPointer(rebasing: bytes[taken...]))
            }
        } else {
            unconsumedInput.append(contentsOf: UnsafeRawBufferPointer(rebasing: loop.readBuffer[0..<count]))
            let taken = unconsumedInput.withUnsafeBytes { consumeInput($0) }
            unconsumedInput.removeFirst(min(taken, unconsumedInput.count))
        }
    }

    private func receive() -> Connection.IOResult {
        let count = recv(descriptor, loop.readBuffer.baseAddress, loop.readBuffer.count, 0)
        if count > 0 { return .transferred(count) }
        if count == 0 { return .endOfStream }
        return errno == EAGAIN || errno == EINTR ? .wouldBlock : .failed(.reset(errno))
    }

    private func transmit(_ bytes: UnsafeRawBufferPointer) -> Connection.IOResult {
        let count = send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
        if count >= 0 { return .transferred(count) }
        return errno == EAGAIN || errno == EINTR ? .wouldBlock : .failed(.reset(errno))
    }

    private func disconnect(_ why: String) {
        close()
        handleDisconnect(why)
    }

    /// Starts a client handshake on a plaintext connection. Output waits until the handshake is complete.
    final func startTLS(_ context: TLSClientContext) {
        do throws(ConnectionError) { tls = try TLSStream(client: context, descriptor: descriptor) } catch {
            return disconnect(error.description)
        }
        isInHandshake = true
        tls?.recordReadiness(hasRoom: true)
        continueHandshake()
    }

    private func continueHandshake() {
        switch tls?.handshake() ?? .done {
        case .done:
            isInHandshake = false
            flush()
        case .needsInput: setWatchesWritability(false)
        case .needsWritableSocket: setWatchesWritability(true)
        case .failed(let error): disconnect(error.description)
        }
    }

    override func handleWritable() {
        if isClosed { return }
        tls?.recordReadiness(hasRoom: true)
        if isInHandshake { return continueHandshake() }
        if output.isEmpty {
            setWatchesWritability(false)
        } else {
            flush()
        }
    }

    final func flush() {
        if isInHandshake { return }
        while outputOffset < output.count, !isClosed {
            let step = output.withUnsafeBytes { bytes in
                let rest = UnsafeRawBufferPointer(rebasing: bytes[outputOffset...])
                return tls?.write(rest) ?? transmit(rest)
            }
            guard case .transferred(let count) = step else {
                if case .wouldBlock = step { return setWatchesWritability(true) }
                // The write failed. The next read reports the error, after any data that the peer sent before it.
                return setWatchesWritability(false)
            }
            outputOffset += count
            totalBytesSent += count
        }
        output.removeAll(keepingCapacity: output.capacity < 1 << 20)
        outputOffset = 0
        setWatchesWritability(false)
    }

    /// The value that `totalBytesSent` will have once the current `output` is sent.
    final var totalBytesEnqueued: Int { totalBytesSent + output.count - outputOffset }

    final func close() {
        guard !isClosed else { return }
        isClosed = true
        loop.remove(self)
    }

    private func setWatchesWritability(_ wanted: Bool) {
        guard wanted != isWatchingWritability, !isClosed else { return }
        isWatchingWritability = wanted
        loop.watch(self, writable: wanted)
    }

    static func errorDescription(of number: Int32) -> String { String(cString: strerror(number)) }
}

extension SocketAddress {
    /// Parses `127.0.0.1:25`, `[::1]:25` or `name:25`. A name is resolved once, to its first address.
    init(lookingUp text: String, option: String) throws(UsageError) {
        guard let (host, port) = SocketAddress.splitHostPort(text),
            let first = try? SocketAddress.lookUp(host, port: port).first
        else { throw UsageError("--\(option): expected HOST:PORT with a known host, got \(text)") }
        self = first
    }

    /// Starts a non-blocking connect and returns the socket; nil if it fails immediately.
    func connect() -> Int32? {
        guard let descriptor = socket() else { return nil }
        let result = connect(descriptor)
        if result == 0 || errno == EINPROGRESS { return descriptor }
        close(descriptor)
        return nil
    }

    /// Returns a listening socket and its port, or the system's error text.
    func listen() -> (descriptor: Int32, port: UInt16, failure: String?) {
        guard let descriptor = socket() else { return (-1, 0, BufferedSocket.errorDescription(of: errno)) }
        var on: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &on, socklen_t(MemoryLayout<Int32>.size))
        guard bind(descriptor) == 0, Glibc.listen(descriptor, 4096) == 0 else {
            defer { close(descriptor) }
            return (-1, 0, BufferedSocket.errorDescription(of: errno))
        }
        return (descriptor, SocketAddress(of: descriptor)?.port ?? 0, nil)
    }

    private func socket() -> Int32? {
        let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
        let descriptor = Glibc.socket(family, type, 0)
        return descriptor < 0 ? nil : descriptor
    }
}
