internal import Glibc

/// A queue between threads, whose single receiver sleeps while it is empty. Elements beyond the limit are dropped.
///
/// It uses a pthread mutex and condition variable, because Swift's `Mutex` offers no way to wait.
// Sendable: everything mutable is touched only under `mutex`.
package final class Mailbox<Element: Sendable>: @unchecked Sendable {
    private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private let arrivalCondition = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)
    private var elements: [Element] = []
    private var isClosed = false
    private var isWaiting = false
    private var droppedCount = 0
    private let limit: Int

    package init(limit: Int = .max) {
        self.limit = limit
        pthread_mutex_init(mutex, nil)
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        pthread_cond_init(arrivalCondition, &attributes)
        pthread_condattr_destroy(&attributes)
    }

    deinit {
        pthread_cond_destroy(arrivalCondition)
        pthread_mutex_destroy(mutex)
        arrivalCondition.deallocate()
        mutex.deallocate()
    }

    package func put(_ element: Element) {
        updateAndSignal { if elements.count < limit { elements.append(element) } else { droppedCount += 1 } }
    }

    /// Enqueues all elements of `batch` and empties it. To avoid copying, `batch` may get the storage of an earlier batch.
    package func put(all batch: inout [Element]) {
        guard !batch.isEmpty else { return }
        updateAndSignal {
            if elements.isEmpty {
                swap(&elements, &batch)
            } else {
                let kept = batch.prefix(max(0, limit - elements.count))
                elements.append(contentsOf: kept)
                droppedCount += batch.count - kept.count
            }
        }
        batch.removeAll(keepingCapacity: true)
    }

    /// How many elements were dropped since the last call.
    package func takeDroppedCount() -> Int {
        var count = 0
        updateAndSignal { swap(&count, &droppedCount) }
        return count
    }

    /// Closes the mailbox. Elements already queued can still be received, after which `receive` returns false.
    package func close() {
        updateAndSignal { isClosed = true }
    }

    /// Waits for elements or the timeout, and moves all elements into `batch`. Returns false once the mailbox is closed
    /// and empty.
    package func receive(into batch: inout [Element], within seconds: Double? = nil) -> Bool {
        batch.removeAll(keepingCapacity: true)
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        if elements.isEmpty, !isClosed { wait(seconds) }
        swap(&elements, &batch)
        return !batch.isEmpty || !isClosed
    }

    private func wait(_ seconds: Double?) {
        isWaiting = true
        defer { isWaiting = false }
        guard let seconds else {
            while elements.isEmpty, !isClosed { pthread_cond_wait(arrivalCondition, mutex) }
            return
        }
        var end = timespec()
        clock_gettime(CLOCK_MONOTONIC, &end)
        let nanoseconds = Int(min(max(0, seconds), 1e9) * 1e9) + end.tv_nsec
        end.tv_sec += nanoseconds / 1_000_000_000
        end.tv_nsec = nanoseconds % 1_000_000_000
        while elements.isEmpty, !isClosed {
            if pthread_cond_timedwait(arrivalCondition, mutex, &end) == ETIMEDOUT { return }
        }
    }

    private func updateAndSignal(_ change: () -> Void) {
        pthread_mutex_lock(mutex)
        change()
        let wakes = isWaiting
        pthread_mutex_unlock(mutex)
        // There is only one receiver, so a signal suffices instead of a broadcast.
        if wakes { pthread_cond_signal(arrivalCondition) }
    }
}
