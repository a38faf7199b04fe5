internal import CLinux
internal import Glibc
internal import Primitives

/// The event loop of `baton send` and `baton sink`: one thread, callbacks that run to completion, no tasks.
///
/// It is deliberately separate from the relay's `EventLoop`. The two commands share a machine with the relay that they
/// measure, so they must use less CPU than it (callbacks took 5 µs of user time per message, actor-isolated tasks 8 µs;
/// 2026-11). Also, the records that verify the relay should not come from the relay's own code.
final class CallbackLoop {
    /// Nanoseconds on the monotonic clock, read once after each wait.
    private(set) var now = NanosecondClock.monotonic()
    /// Runs after each turn, before the loop waits again. The `--book` file is flushed here.
    var onTurnEnd: () -> Void = {}
    var isStopped = false

    private let epoll = epoll_create1(Int32(EPOLL_CLOEXEC))
    private var sources: [WatchedDescriptor?] = []
    private var timers = TimerHeap()
    /// Descriptors removed in this turn. They are closed at its end, so that their pending events cannot reach a new
    /// connection that reuses the number.
    private var descriptorsToClose: [Int32] = []
    private static let maximumEventsPerWait = 256
    private let events = UnsafeMutablePointer<epoll_event>.allocate(capacity: CallbackLoop.maximumEventsPerWait)
    /// The read buffer that all connections share, so that an idle connection needs none.
    let readBuffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 256 << 10, alignment: 64)

    deinit {
        events.deallocate()
        readBuffer.deallocate()
        close(epoll)
    }

    func add(_ source: WatchedDescriptor, writable: Bool = false) {
        let descriptor = Int(source.descriptor)
        while sources.count <= descriptor { sources.append(nil) }
        sources[descriptor] = source
        epollControl(EPOLL_CTL_ADD, source.descriptor, writable: writable)
    }

    func watch(_ source: WatchedDescriptor, writable: Bool) {
        epollControl(EPOLL_CTL_MOD, source.descriptor, writable: writable)
    }

    func remove(_ source: WatchedDescriptor) {
        sources[Int(source.descriptor)] = nil
        epollControl(EPOLL_CTL_DEL, source.descriptor, writable: false)
        descriptorsToClose.append(source.descriptor)
    }

    func runAfter(_ delay: Duration, _ work: @escaping () -> Void) {
        let (seconds, attoseconds) = delay.components
        timers.add(at: now + seconds * 1_000_000_000 + attoseconds / 1_000_000_000, work)
    }

    /// Runs until `isStopped`.
    func run() {
        while !isStopped {
            let count = Int(
                epoll_wait(
                    epoll, events, Int32(CallbackLoop.maximumEventsPerWait), timers.timeoutMilliseconds(from: now)))
            now = NanosecondClock.monotonic()
            for index in 0..<max(0, count) {
                let event = events[index]
                guard let source = sources[Int(event.data.fd)] else { continue }
                let failed = event.events & (EPOLLERR.rawValue | EPOLLHUP.rawValue) != 0
                if failed || event.events & EPOLLOUT.rawValue != 0 { source.handleWritable() }
                if failed || event.events & EPOLLIN.rawValue != 0, sources[Int(event.data.fd)] === source {
                    source.handleReadable()
                }
            }
            while let work = timers.popDue(at: now) { work() }
            onTurnEnd()
            for descriptor in descriptorsToClose { close(descriptor) }
            descriptorsToClose.removeAll(keepingCapacity: true)
        }
    }

    private func epollControl(_ operation: Int32, _ descriptor: Int32, writable: Bool) {
        let events = EPOLLIN.rawValue | (writable ? EPOLLOUT.rawValue : 0)
        var event = epoll_event(events: events, data: epoll_data_t(fd: descriptor))
        epoll_ctl(epoll, operation, descriptor, &event)
    }
}

/// A descriptor that the loop watches until it is removed. Subclasses handle its events.
class WatchedDescriptor {
    let descriptor: Int32

    init(descriptor: Int32) { self.descriptor = descriptor }

    func handleReadable() {}
    func handleWritable() {}
}

enum NanosecondClock {
    static func monotonic() -> Int64 { read(CLOCK_MONOTONIC) }

    /// Nanoseconds since 1970 by the wall clock.
    static func wall() -> Int64 { read(CLOCK_REALTIME) }

    private static func read(_ clock: clockid_t) -> Int64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}

/// Timers, ordered by time and then by insertion.
private struct TimerHeap {
    private struct Entry: Comparable {
        let time: Int64
        let sequenceNumber: UInt64
        let work: () -> Void

        static func < (a: Entry, b: Entry) -> Bool { (a.time, a.sequenceNumber) < (b.time, b.sequenceNumber) }
        static func == (a: Entry, b: Entry) -> Bool { a.sequenceNumber == b.sequenceNumber }
    }

    private var heap = MinimumHeap<Entry>()
    private var sequenceNumber: UInt64 = 0

    mutating func add(at time: Int64, _ work: @escaping () -> Void) {
        sequenceNumber += 1
        heap.insert(Entry(time: time, sequenceNumber: sequenceNumber, work: work))
    }

    mutating func popDue(at now: Int64) -> (() -> Void)? {
        guard let first = heap.first, first.time <= now else { return nil }
        return heap.popFirst()?.work
    }

    /// The timeout for `epoll_wait` in milliseconds, rounded up; -1 (no timeout) if there is no timer.
    func timeoutMilliseconds(from now: Int64) -> Int32 {
        guard let first = heap.first else { return -1 }
        return Int32(clamping: max(0, first.time - now + 999_999) / 1_000_000)
    }
}
