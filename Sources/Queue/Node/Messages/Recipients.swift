internal import Primitives
internal import SMTP

/// The recipients of a message, in envelope order. The first is stored inline, so most messages need no allocation.
struct Recipients: MutableCollection, RandomAccessCollection, Sendable {
    /// A placeholder if the envelope is empty.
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
        // Swap instead of branching: an accessor with two `yield`s is never inlined, and allocates its frame for each call.
        @inline(__always) _modify {
            if index != 0 { swapFirst(with: index) }
            defer { if index != 0 { swapFirst(with: index) } }
            yield &first
        }
    }

    @inline(never)
    private mutating func swapFirst(with index: Int) { swap(&first, &others[index - 1]) }

    /// The positions of the recipients that are due. It is `mutating` to avoid a copy of all recipients.
    mutating func due(at now: Instant) -> [Int] {
        func isDue(_ index: Int) -> Bool { if case .waiting(let due) = state(index) { due <= now } else { false } }
        // The constant `[0]` needs no allocation.
        return count == 1 && isDue(0) ? [0] : indices.filter(isDue)
    }

    /// It is `mutating` for the same reason.
    mutating func domainHash(at index: Int) -> UInt64 { read(index) { $0.address.domainHash } }

    /// Reads a part of one recipient, without the copy that the subscript makes.
    @inline(__always)
    func read<Value>(_ index: Int, _ part: (Recipient) -> Value) -> Value {
        index == 0 ? part(first) : part(others[index - 1])
    }

    @inline(__always)
    func state(_ index: Int) -> Recipient.State { read(index) { $0.state } }
}
