internal import CLinux
internal import Glibc

/// A descriptor that the loop watches but does not own, such as a library's. It is level-triggered: the callback runs
/// in every turn for as long as the condition holds.
package final class WatchedDescriptor {
    private let core: LoopCore
    private let descriptor: Int32
    private let onEvent: () -> Void
    private var token: UInt64?

    fileprivate init(
        _ descriptor: Int32, _ events: EPOLL_EVENTS, _ core: LoopCore, _ call: @escaping () -> Void
    ) throws(SystemError) {
        self.core = core
        self.descriptor = descriptor
        self.onEvent = call
        token = try core.register(.watched(self), descriptor: descriptor, events: events.rawValue)
    }

    func handleEvents() { if token != nil { onEvent() } }

    /// Stops the callbacks. Call this before the descriptor is closed.
    package func cancel() {
        guard let token else { return }
        self.token = nil
        core.unregister(token, descriptor: descriptor)
    }
}

extension Loop {
    /// Calls `readable` on the loop whenever the descriptor has something to read, until it is cancelled.
    @discardableResult
    package nonisolated func watch(
        _ descriptor: Int32, readable: @escaping () -> Void
    ) throws(SystemError) -> WatchedDescriptor {
        try WatchedDescriptor(descriptor, EPOLLIN, core, readable)
    }

    /// Like `watch`, but calls `ended` once the socket's peer has closed its side.
    package nonisolated func watchPeerClose(
        of socket: Int32, ended: @escaping () -> Void
    ) throws(SystemError) -> WatchedDescriptor {
        try WatchedDescriptor(socket, EPOLLRDHUP, core, ended)
    }
}
