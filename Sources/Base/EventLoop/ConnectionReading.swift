package import Primitives

/// Reading with the `whenReadable` callback instead of a waiting task.
extension Connection {
    /// Appends the data that has already arrived to `input`. After `wouldBlock`, `whenReadable` is called when there is
    /// more. Queued output is sent at the end of the turn.
    package func receiveAvailable() -> IOResult {
        if let closeReason { return .failed(closeReason) }
        guard input.count < Connection.inputLimit else { return .failed(.inputLimitExceeded) }
        if hasUsedTurnBudget {
            core.readInNextTurn(epollToken)
            return .wouldBlock
        }
        let step = receive()
        switch step {
        case .transferred(let count): chargeTurnBudget(count)
        case .wouldBlock: if input.isEmpty { input.release(to: core.bufferPool) } else { input.shrink(core.bufferPool) }
        case .endOfStream, .failed: break
        }
        return step
    }

    /// Waits until the connection is closed or the deadline passes. For callers that read with `whenReadable`.
    package func waitUntilClosed(orAt deadline: Instant) async {
        precondition(waitingReader == nil && !honoursCancellation, "only one task waits, and is never cancelled")
        readDeadline = deadline
        scheduleDeadlineCheck(at: deadline)
        _ = await withUnsafeContinuation { continuation in
            waitingReader = continuation
            if !isOpen { resumeReader(.closed) }
        }
    }
}
