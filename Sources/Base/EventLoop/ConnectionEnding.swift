package import Primitives

extension Connection {
    /// Flushes, shuts down the sending direction, waits for the peer to close, and then closes the socket. Closing a socket with
    /// unread input would send a reset, which could make the peer lose the last reply.
    package func closeGracefully(deadline: Instant) async {
        defer { close() }
        // Errors are ignored: each of them means that the connection is over, which is the goal.
        guard let proxy else {
            try? await shutDownGracefully(deadline: deadline)
            return
        }
        sendQueued()
        proxy.cancelRead()
        try? await proxy.run { socket throws(ConnectionError) in try await socket.shutDownGracefully(deadline: deadline)
        }
    }

    private func shutDownGracefully(deadline: Instant) async throws(ConnectionError) {
        try await flush(until: .empty, deadline: deadline)
        shutdownWrite()
        input.consumeAll()
        var dropped = 0
        while dropped < Connection.inputLimit, try await readMore(deadline: deadline) {
            dropped += input.count
            input.consumeAll()
        }
    }
}
