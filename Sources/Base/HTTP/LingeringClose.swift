// Swift assigns the SOCK_ constants to the first C module of the target that includes their header.
internal import CCurl
internal import Glibc
internal import Platform
internal import Primitives

/// Discards what a client still sends after an early response (RFC 9112 §9.6).
///
/// Closing a socket with unread data resets the connection, and most clients read the response only after sending the body.
// Sendable: the mutable state is confined to `thread`.
final class LingeringClose: @unchecked Sendable {
    static let shared = LingeringClose()

    private static let maximumSockets = 64
    private static let timeout = Duration.seconds(30)

    private let thread = WorkThread("http-linger")
    /// A pair of sockets through which `add` interrupts the wait; nil if no descriptor was available.
    private let wakeUp: (sender: Int32, receiver: Int32)?
    /// Oldest first.
    private var sockets: [(descriptor: Int32, deadline: ContinuousClock.Instant)] = []
    private var buffer = [UInt8](repeating: 0, count: 256 << 10)

    private init() {
        var pair: [Int32] = [-1, -1]
        let type = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        wakeUp = socketpair(AF_UNIX, type, 0, &pair) == 0 ? (pair[0], pair[1]) : nil
    }

    /// Keeps the connection open through a duplicate of the socket, so that the caller can close its own.
    func add(_ socket: Int32) {
        let copy = fcntl(socket, F_DUPFD_CLOEXEC, 3)
        guard copy >= 0 else { return }
        thread.enqueue { [self] in
            if sockets.isEmpty { thread.enqueue { [self] in drain() } }
            if sockets.count == LingeringClose.maximumSockets { close(sockets.removeFirst().descriptor) }
            sockets.append((copy, .now + LingeringClose.timeout))
        }
        if let wakeUp { send(wakeUp.sender, "!", 1, Int32(MSG_DONTWAIT)) }
    }

    private func drain() {
        let descriptors = sockets.map(\.descriptor) + [wakeUp?.receiver ?? -1]
        var events = descriptors.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        let wait = wakeUp == nil ? .milliseconds(100) : ContinuousClock.now.duration(to: sockets[0].deadline)
        poll(&events, nfds_t(events.count), Int32(clamping: max(0, wait.milliseconds + 1)))
        let ended = events.filter { $0.revents != 0 && !discardInput(of: $0.fd) }.map(\.fd)
        sockets.removeAll { socket in
            guard ended.contains(socket.descriptor) || ContinuousClock.now >= socket.deadline else { return false }
            close(socket.descriptor)
            return true
        }
        if !sockets.isEmpty { thread.enqueue { [self] in drain() } }
    }

    /// Returns whether the connection is still open.
    private func discardInput(of descriptor: Int32) -> Bool {
        let count = buffer.withUnsafeMutableBytes { recv(descriptor, $0.baseAddress, $0.count, Int32(MSG_DONTWAIT)) }
        return count > 0 || count < 0 && (errno == EAGAIN || errno == EINTR)
    }
}
