internal import CLinux
internal import Glibc

/// The signals that end or reload the program, read on a loop like any other input. Confined to its loop.
package final class Signals {
    private let descriptor: Descriptor
    private var descriptorWatch: WatchedDescriptor?
    private var pending: [Int32] = []
    private var waiter: UnsafeContinuation<Void, Never>?

    /// Blocks SIGTERM, SIGINT and SIGHUP so that `Signals` can read them, and ignores SIGPIPE so that writes fail with
    /// an error. Call this before any thread starts, so that all threads inherit the mask.
    package static func block() {
        var set = handledSignals
        pthread_sigmask(SIG_BLOCK, &set, nil)
        signal(SIGPIPE, SIG_IGN)
    }

    package init(on loop: Loop) throws(SystemError) {
        var set = Signals.handledSignals
        let raw = signalfd(-1, &set, Int32(SFD_CLOEXEC | SFD_NONBLOCK))
        guard raw >= 0 else { throw SystemError("signalfd") }
        descriptor = Descriptor(owning: raw)
        descriptorWatch = try loop.watch(raw) { [weak self] in self?.read() }
    }

    deinit { descriptorWatch?.cancel() }

    /// Waits for the next signal. Only one task may wait at a time, and cancelling it does not end the wait.
    package func next() async -> Int32 {
        while pending.isEmpty {
            precondition(waiter == nil, "two tasks wait for signals")
            await withUnsafeContinuation { continuation in
                if pending.isEmpty { waiter = continuation } else { continuation.resume() }
            }
        }
        return pending.removeFirst()
    }

    private func read() {
        var information = signalfd_siginfo()
        let size = MemoryLayout<signalfd_siginfo>.size
        while Glibc.read(descriptor.raw, &information, size) == size {
            pending.append(Int32(bitPattern: information.ssi_signo))
        }
        let continuation = waiter
        waiter = nil
        continuation?.resume()
    }

    private static var handledSignals: sigset_t {
        var set = sigset_t()
        sigemptyset(&set)
        for number in [SIGTERM, SIGINT, SIGHUP] { sigaddset(&set, number) }
        return set
    }
}
