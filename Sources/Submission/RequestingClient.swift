internal import CLinux
internal import EventLoop
internal import Glibc

/// The client of an HTTP request, whose socket belongs to the HTTP server: whether it still waits for the answer. Confined to the loop.
final class RequestingClient {
    private let descriptor: Int32
    private var watch: WatchedDescriptor?

    /// - Parameter socket: Stays open until `release`.
    init?(_ socket: Int32?) {
        // A copy: several messages of one request watch it at once.
        guard let socket, case let copy = fcntl(socket, F_DUPFD_CLOEXEC, 3), copy >= 0 else { return nil }
        descriptor = copy
    }

    var isGone: Bool {
        var state = pollfd(fd: descriptor, events: Int16(EPOLLRDHUP.rawValue), revents: 0)
        return poll(&state, 1, 0) > 0
    }

    /// Calls back when it hangs up.
    func watch(on loop: Loop, _ ended: @escaping () -> Void) {
        // Without a watch it is noticed when the answer is written.
        watch = try? loop.watchEnd(of: descriptor) { [weak self] in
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
