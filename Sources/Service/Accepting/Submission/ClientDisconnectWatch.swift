internal import CLinux
internal import EventLoop
internal import Glibc

/// Detects whether the client of an HTTP request disconnects before the response. The HTTP server owns the socket.
/// Confined to the loop.
final class ClientDisconnectWatch {
    private let descriptor: Int32
    private var watch: WatchedDescriptor?

    /// - Parameter socket: Stays open until `release`.
    init?(_ socket: Int32?) {
        // The descriptor is duplicated, because several messages of one request watch the socket at once.
        guard let socket, case let copy = fcntl(socket, F_DUPFD_CLOEXEC, 3), copy >= 0 else { return nil }
        descriptor = copy
    }

    var isDisconnected: Bool {
        var state = pollfd(fd: descriptor, events: Int16(EPOLLRDHUP.rawValue), revents: 0)
        return poll(&state, 1, 0) > 0
    }

    /// Calls `ended` when the client disconnects.
    func watch(on loop: Loop, _ ended: @escaping () -> Void) {
        // If the watch fails, a disconnect is still noticed when the response is written.
        watch = try? loop.watchPeerClose(of: descriptor) { [weak self] in
            self?.watch?.cancel()
            self?.watch = nil
            ended()
        }
    }

    func release() {
        watch?.cancel()
        watch = nil
        close(descriptor)
    }
}
