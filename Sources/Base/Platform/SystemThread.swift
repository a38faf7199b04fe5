internal import Crashes
internal import CLinux
internal import Glibc

/// A POSIX thread. Its owner must join it before releasing anything that the thread uses.
// Sendable: the thread's handle never changes, and only the owner calls `join`.
package final class SystemThread: @unchecked Sendable {
    private final class Body {
        let run: () -> Void
        init(_ run: @escaping () -> Void) { self.run = run }
    }

    private var thread = pthread_t()
    private var isJoined = false

    /// - Parameter name: at most 15 characters; `top -H` shows it.
    package init(_ name: String, _ run: @escaping @Sendable () -> Void) {
        let body = Unmanaged.passRetained(Body(run))
        let result = pthread_create(
            &thread, nil,
            { argument in
                guard let argument else { return nil }
                Activity.installSignalStack()
                Unmanaged<Body>.fromOpaque(argument).takeRetainedValue().run()
                return nil
            }, body.toOpaque())
        precondition(result == 0, "cannot create a thread")
        pthread_setname_np(thread, name)
    }

    package func join() {
        if !isJoined { pthread_join(thread, nil) }
        isJoined = true
    }

    /// Waits at most this long for a thread that may hang in a system call, and then detaches it.
    package func join(within limit: Duration) {
        guard !isJoined else { return }
        var end = timespec()
        clock_gettime(CLOCK_REALTIME, &end)
        end.tv_sec += Int(limit.components.seconds)
        if pthread_timedjoin_np(thread, nil, &end) != 0 { pthread_detach(thread) }
        isJoined = true
    }
}
