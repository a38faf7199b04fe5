internal import Primitives

/// How a connection moves its socket to a `LoopPool`, and then reads and writes through a `SocketProxy`.
extension Connection {
    package var isPooled: Bool { proxy != nil }

    /// Moves the socket to `workerPool`, if possible. Returns the socket's proxy, or nil if the socket is still on this loop.
    @discardableResult
    func moveToPool() -> SocketProxy? {
        guard proxy == nil, let workerPool, isOpen, tlsStream == nil, waitingWriter == nil else { return proxy }
        core.stopEvents(of: rawDescriptor)
        let proxy = SocketProxy(for: PooledSocket(descriptor.take(), of: self, on: workerPool.nextLoop()), on: loop)
        self.proxy = proxy
        proxy.postToSocket { [rawDescriptor, peer] in $0.open(rawDescriptor, peer: peer) }
        sendQueued()
        if waitingReader != nil || whenReadable != nil { proxy.read(large: usesLargeReads) }
        return proxy
    }

    /// Runs `work` on the loop that has the socket, which saves passing each read between two threads. `work` receives a connection
    /// that holds this connection's unread input, and must not write to it.
    ///
    /// - Precondition: `isPooled`, and no read is outstanding. One that has timed out still is, because the pool keeps waiting.
    package func runOnSocketLoop<Value: Sendable>(
        _ work: @escaping @Sendable (Connection) async throws(ConnectionError) -> Value
    ) async throws(ConnectionError) -> Value {
        guard let proxy else { preconditionFailure("the socket is on this loop") }
        precondition(!proxy.isReading, "an earlier read would take the input")
        sendQueued()
        let unread = PooledSocket.Input(.wouldBlock, from: self)
        let (value, rest) = try await proxy.run { socket throws(ConnectionError) in
            socket.append(unread)
            return (try await work(socket), PooledSocket.Input(.wouldBlock, from: socket))
        }
        if let closeReason { throw closeReason }
        append(rest)
        return value
    }

    /// Appends what the pool has read to `input`. If nothing has arrived yet, asks the pool to read.
    func receive(from proxy: SocketProxy) -> IOResult {
        guard let arrived = proxy.input.take() else {
            proxy.read(large: usesLargeReads)
            return .wouldBlock
        }
        proxy.isReading = false
        append(arrived)
        return arrived.readResult
    }

    private func append(_ arrived: PooledSocket.Input) {
        usesLargeReads = arrived.didFillBuffer
        if input.isEmpty { swap(&input, &arrived.bytes) }
        arrived.bytes.withUnreadBytes { if !$0.isEmpty { input.append($0, from: core.bufferPool) } }
        arrived.bytes.release(to: core.bufferPool)
    }

    func inputArrived(_ input: PooledSocket.Input) {
        proxy?.input = input
        notifyReader()
    }

    /// Passes the queued output to the pool.
    func sendQueued(through proxy: SocketProxy) {
        var permit: Instant?
        if let condition = sendCondition {
            proxy.sendCondition = condition
            permit = self.sendDeadlineAllowed(by: condition)
            guard permit != nil else { return }
        }
        proxy.write(output.withUnreadBytes { Array($0)[...] }, permit: permit)
    }

    func renewSendPermit() {
        guard let proxy, let permit = proxy.sendCondition.flatMap(sendDeadlineAllowed) else { return }
        proxy.postToSocket { $0.renew(permit: permit) }
    }

    /// Returns the time until which the pool may send. If `condition` would be false at that time, ends the connection instead.
    private func sendDeadlineAllowed(by condition: (Instant) -> Bool) -> Instant? {
        let end = Clock.instant() + SocketProxy.sendPermitDuration
        if condition(end) { return end }
        shutDownDiscardingOutput()
        return nil
    }
}
