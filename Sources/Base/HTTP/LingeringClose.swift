internal import Glibc
internal import Platform

/// Discards what a client still sends after an early response (RFC 9112 §9.6).
///
/// Closing a socket with unread data resets the connection, and most clients read the response only after sending the body.
// Sendable: the mutable state is confined to `thread`.
final class LingeringClose: @unchecked Sendable {
    static let shared = LingeringClose()

    private static let maximumSockets = 64
    private static let timeout = Duration.seconds(30)

    private let thread = WorkThread("http-linger")
    /// Oldest first.
    private var sockets: [(descriptor: Int32, deadline: ContinuousClock.Instant)] = []
    private var buffer = [UInt8](repeating: 0, count: 256 << 10)

    /// Keeps the connection open through a duplicate of the socket, so that the caller can close its own.
    func add(_ socket: Int32) {
        let copy = fcntl(socket, F_DUPFD_CLOEXEC, 3)
        guard copy >= 0 else { return }
        thread.enqueue { [self] in
            if sockets.isEmpty { thread.enqueue { [self] in drain() } }
            if sockets.count == LingeringClose.maximumSockets { close(sockets.removeFirst().descriptor) }
            sockets.append((copy, .now + LingeringClose.timeout))
        }
    }

    private func drain() {
        var events = sockets.map { pollfd(fd: $0.descriptor, events: Int16(POLLIN), revents: 0) }
        poll(&events, nfds_t(events.count), 10)
        sockets = sockets.filter { socket in
            let count = buffer.withUnsafeMutableBytes {
                recv(socket.descriptor, $0.baseAddress, $0.count, Int32(MSG_DONTWAIT))
            }
            let isOpen = count > 0 || count < 0 && (errno == EAGAIN || errno == EINTR)
            if isOpen, ContinuousClock.now < socket.deadline { return true }
            close(socket.descriptor)
            return false
        }
        if !sockets.isEmpty { thread.enqueue { [self] in drain() } }
    }
}
