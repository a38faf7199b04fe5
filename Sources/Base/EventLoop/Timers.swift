internal import Primitives

/// Identifies a timer, so that it can be cancelled.
package struct TimerToken: Hashable, Sendable {
    let id: UInt64
}

/// A heap of precise timers, for schedules, heartbeats and pauses. Connection deadlines use `DeadlineWheel` instead.
struct TimerHeap {
    private struct Entry: Comparable {
        let instant: Instant
        let id: UInt64

        /// Timers of the same instant fire in the order in which they were set.
        static func < (a: Entry, b: Entry) -> Bool { a.instant == b.instant ? a.id < b.id : a.instant < b.instant }
    }

    private var heap = MinimumHeap<Entry>()
    private var callbacksByID: [UInt64: () -> Void] = [:]
    private var lastID: UInt64 = 0

    var count: Int { callbacksByID.count }

    /// When the next timer fires. Drops cancelled timers from the top of the heap first.
    mutating func nextInstant() -> Instant {
        while let first = heap.first {
            if callbacksByID[first.id] != nil { return first.instant }
            _ = heap.popFirst()
        }
        return .distantFuture
    }

    mutating func add(at instant: Instant, _ work: @escaping () -> Void) -> TimerToken {
        lastID += 1
        callbacksByID[lastID] = work
        heap.insert(Entry(instant: instant, id: lastID))
        return TimerToken(id: lastID)
    }

    mutating func cancel(_ token: TimerToken) {
        guard callbacksByID.removeValue(forKey: token.id) != nil else { return }
        // Rebuild the heap when most entries are cancelled, so that they cannot accumulate.
        if heap.count > 64, heap.count > 2 * callbacksByID.count {
            heap.removeAll { [callbacksByID] in callbacksByID[$0.id] == nil }
        }
    }

    mutating func popDue(at now: Instant) -> (() -> Void)? {
        guard nextInstant() <= now, let first = heap.popFirst() else { return nil }
        return callbacksByID.removeValue(forKey: first.id)
    }
}

/// A timing wheel for connection deadlines, which are checked lazily. Postponing a deadline only updates the
/// connection; the wheel rechecks it when the slot of the old deadline comes up. A deadline fires up to one tick late,
/// and an idle connection costs only one token in one slot.
struct DeadlineWheel {
    static let tickNanoseconds: Int64 = 1 << 25  // 33.6 ms
    private static let slotCount = 1024
    /// A deadline beyond the horizon (34 s) goes into the farthest slot, and is rescheduled from there.
    private static let horizonTicks = Int64(slotCount - 2)

    private var slots = [[UInt64]](repeating: [], count: slotCount)
    /// The last tick whose slot has been processed.
    private var lastProcessedTick: Int64
    private(set) var count = 0
    private var nextTick = Int64.max

    init(now: Instant) { lastProcessedTick = now.nanoseconds / Self.tickNanoseconds }

    /// When the next occupied slot is due; `distantFuture` if the wheel is empty.
    var nextInstant: Instant {
        nextTick == .max ? .distantFuture : Instant(nanoseconds: (nextTick + 1) * Self.tickNanoseconds)
    }

    /// Schedules a token for `instant`, and returns the time at which its slot will be due.
    mutating func add(_ token: UInt64, at instant: Instant) -> Instant {
        let wanted = instant.nanoseconds / Self.tickNanoseconds
        let tick = min(max(wanted, lastProcessedTick + 1), lastProcessedTick + Self.horizonTicks)
        slots[Int(tick) & (Self.slotCount - 1)].append(token)
        count += 1
        nextTick = min(nextTick, tick)
        return Instant(nanoseconds: (tick + 1) * Self.tickNanoseconds)
    }

    /// Moves the tokens of all slots that have ended by `now` into `due`.
    mutating func takeDue(at now: Instant, into due: inout [UInt64]) {
        let last = now.nanoseconds / Self.tickNanoseconds - 1
        guard nextTick <= last else { return }
        let final = min(last, lastProcessedTick + Int64(Self.slotCount))
        var tick = max(lastProcessedTick + 1, min(nextTick, final))
        while tick <= final {
            let slot = Int(tick) & (Self.slotCount - 1)
            count -= slots[slot].count
            due.append(contentsOf: slots[slot])
            slots[slot].removeAll(keepingCapacity: slots[slot].count < 64)
            tick += 1
        }
        lastProcessedTick = last
        nextTick = .max
        guard count > 0 else { return }
        for tick in (lastProcessedTick + 1)...(lastProcessedTick + Int64(Self.slotCount))
        where !slots[Int(tick) & (Self.slotCount - 1)].isEmpty {
            nextTick = tick
            break
        }
    }
}
