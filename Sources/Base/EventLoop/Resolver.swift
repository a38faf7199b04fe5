internal import CLinux
internal import Glibc
internal import Primitives
internal import Synchronization

/// A failure to resolve a host name. The descriptions are written for the log.
package enum ResolveError: Error, Hashable, Sendable, CustomStringConvertible {
    case timedOut(host: String)
    case failed(host: String, reason: String)
    case cancelled

    package var description: String {
        switch self {
        case .timedOut(let host): "\(host): name lookup timed out after 5 s"
        case .failed(let host, let reason): "\(host): \(reason)"
        case .cancelled: "cancelled"
        }
    }
}

/// Resolves host names with the system's blocking `getaddrinfo`, on a few dedicated threads. It can be used from any
/// thread.
package final class Resolver: Sendable {
    /// The limit on threads, which start on demand. If a hanging name service blocks them all, queued lookups time out.
    static let maximumThreads = 4
    static let maximumQueuedLookups = 1024
    static let timeout = Duration.seconds(5)

    private struct Queue {
        var waiting: [Lookup] = []
        var idleThreadCount = 0
        var startedThreadCount = 0
    }

    private let queue = Mutex(Queue())
    private let loop: Loop
    /// An eventfd semaphore that counts the queued lookups. Idle threads block reading it.
    private let lookupSemaphore: Descriptor

    /// - Parameter loop: Runs the timers for the lookups' timeouts.
    package init(on loop: Loop) throws(SystemError) {
        self.loop = loop
        let raw = eventfd(0, Int32(EFD_CLOEXEC | EFD_SEMAPHORE))
        guard raw >= 0 else { throw SystemError("eventfd") }
        lookupSemaphore = Descriptor(owning: raw)
    }

    /// The addresses of a host, in the system's order of preference. An IP address literal is returned without a
    /// lookup.
    package func resolve(host: String, port: UInt16) async throws(ResolveError) -> [SocketAddress] {
        if let address = IPAddress(host) { return [.ip(address, port: port)] }
        let lookup = Lookup(host: host, port: port)
        let result = await withTaskCancellationHandler {
            await withUnsafeContinuation { continuation in
                if lookup.answer.registerWaiter(continuation) { return begin(lookup) }
                continuation.resume(returning: .failure(.cancelled))
            }
        } onCancel: {
            lookup.answer.finish(.failure(.cancelled))
        }
        return try result.get()
    }

    private func begin(_ lookup: Lookup) {
        let (accepted, grows) = queue.withLock { queue in
            guard queue.waiting.count < Resolver.maximumQueuedLookups else { return (false, false) }
            queue.waiting.append(lookup)
            guard queue.waiting.count > queue.idleThreadCount, queue.startedThreadCount < Resolver.maximumThreads else {
                return (true, false)
            }
            queue.startedThreadCount += 1
            return (true, true)
        }
        guard accepted else {
            return lookup.answer.finish(
                .failure(.failed(host: lookup.host, reason: "too many DNS lookups in progress")))
        }
        if grows, (try? detachThread { self.runWorkerThread() }) == nil {
            queue.withLock { $0.startedThreadCount -= 1 }
        }
        eventfd_write(lookupSemaphore.raw, 1)
        loop.post { loop in
            loop.scheduleTimer(at: Clock.instant() + Resolver.timeout) {
                lookup.answer.finish(.failure(.timedOut(host: lookup.host)))
            }
        }
    }

    /// The main function of a resolver thread. It never returns.
    private func runWorkerThread() {
        pthread_setname_np(pthread_self(), "resolver")
        while true {
            queue.withLock { $0.idleThreadCount += 1 }
            var count: eventfd_t = 0
            while eventfd_read(lookupSemaphore.raw, &count) != 0 {}
            let lookup = queue.withLock { queue in
                queue.idleThreadCount -= 1
                return queue.waiting.isEmpty ? nil : queue.waiting.removeFirst()
            }
            // Skip a lookup that timed out or was cancelled while it was queued.
            if let lookup, !lookup.answer.isFinished { lookup.answer.finish(Resolver.resolveBlocking(lookup)) }
        }
    }

    private static func resolveBlocking(_ lookup: Lookup) -> Result<[SocketAddress], ResolveError> {
        var addresses: [SocketAddress] = []
        do throws(ResolveError) {
            for case .ip(let address, _) in try SocketAddress.lookUp(lookup.host, port: nil) {
                let found = SocketAddress.ip(address, port: lookup.port)
                if !addresses.contains(found) { addresses.append(found) }
            }
        } catch {
            return .failure(error)
        }
        return addresses.isEmpty ? .failure(.failed(host: lookup.host, reason: "no addresses")) : .success(addresses)
    }
}

/// One lookup. Its result, its timeout or a cancellation completes it, whichever comes first.
private struct Lookup {
    let host: String
    let port: UInt16
    let answer = OneShot<Result<[SocketAddress], ResolveError>>()
}
