internal import Primitives
internal import SMTP

/// The recipients of one message, in the order of its envelope. Most messages have one, which needs no memory of its own then.
struct Recipients: MutableCollection, RandomAccessCollection, Sendable {
    /// Nobody's where there is none.
    private var first: Recipient
    private var others: [Recipient]
    private let isEmptyEnvelope: Bool

    init(_ addresses: [[UInt8]], until due: Instant) {
        isEmptyEnvelope = addresses.isEmpty
        first = Recipient(Address(parsed: addresses.first ?? []), until: due)
        others = addresses.count > 1 ? addresses[1...].map { Recipient(Address(parsed: $0), until: due) } : []
    }

    var startIndex: Int { 0 }
    var endIndex: Int { isEmptyEnvelope ? 0 : 1 + others.count }

    subscript(index: Int) -> Recipient {
        @inline(__always) get { index == 0 ? first : others[index - 1] }
        // One `yield`: an accessor with two is never inlined, and allocates its frame for each call.
        @inline(__always) _modify {
            if index != 0 { swapFirst(with: index) }
            defer { if index != 0 { swapFirst(with: index) } }
            yield &first
        }
    }

    @inline(never)
    private mutating func swapFirst(with index: Int) { swap(&first, &others[index - 1]) }

    /// Those whose next try may begin. `mutating`, or all would be copied for the call.
    mutating func due(at now: Instant) -> [Int] {
        func isDue(_ index: Int) -> Bool { if case .waiting(let due) = state(index) { due <= now } else { false } }
        // A literal is not allocated.
        return count == 1 && isDue(0) ? [0] : indices.filter(isDue)
    }

    /// Something of one recipient, without the copy that the subscript makes.
    @inline(__always)
    func read<Value>(_ index: Int, _ part: (Recipient) -> Value) -> Value {
        index == 0 ? part(first) : part(others[index - 1])
    }

    @inline(__always)
    func state(_ index: Int) -> Recipient.State { read(index) { $0.state } }
}
