internal import Journal
internal import Node

/// Flow control for a large incoming message: pauses its session while too many bytes are not yet on disk.
final class StreamFlowControl {
    /// The most bytes that a session may have waiting for the disk.
    static let maximumPendingBytes: UInt64 = 1 << 20

    let id: StreamID
    private(set) var isLost = false
    private unowned let host: NodeHost
    private var pendingBytes: UInt64 = 0
    private var waiter: UnsafeContinuation<Void, Never>?

    init(id: StreamID, host: NodeHost) {
        self.id = id
        self.host = host
    }

    /// Appends a piece, and waits until there is room for the next one. Returns false if the stream was lost.
    func send(_ piece: [UInt8]) async -> Bool {
        guard !isLost else { return false }
        pendingBytes += UInt64(piece.count)
        host.feed(.streamed(id, piece))
        // Wait until a quarter of the limit is free, which is the largest size of the next piece.
        while pendingBytes > StreamFlowControl.maximumPendingBytes / 4 * 3, !isLost {
            await withUnsafeContinuation { waiter = $0 }
        }
        return !isLost
    }

    func markDurable(_ bytes: UInt64) {
        pendingBytes -= min(pendingBytes, bytes)
        wake()
    }

    func markLost() {
        isLost = true
        wake()
    }

    private func wake() {
        let continuation = waiter
        waiter = nil
        continuation?.resume()
    }
}
