package import Primitives

/// How a connection ends in order.
extension Connection {
    /// Flushes, tells the peer that it was all, waits until the peer closes too, and closes. So a last reply is not lost to
    /// the reset that closing with unread input would send.
    package func finish(deadline: Instant) async {
        defer { close() }
        // Errors are ignored: each of them means that the connection is over, which is the goal.
        guard let proxy else {
            try? await exchangeEnds(deadline: deadline)
            return
        }
        sendQueued()
        proxy.cancelRead()
        try? await proxy.run { socket throws(ConnectionError) in try await socket.exchangeEnds(deadline: deadline) }
    }

    private func exchangeEnds(deadline: Instant) async throws(ConnectionError) {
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
