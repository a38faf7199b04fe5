package import Primitives
internal import Synchronization

/// The ids of the items that are quarantined because they caused crashes. The node updates them; any thread may read them.
package final class QuarantinedItems: Sendable {
    private let ids = Mutex<Set<ULID>>([])
    /// Avoids taking the lock while nothing is quarantined.
    private let hasItems = Atomic(false)

    package init() {}

    package func replace(with new: Set<ULID>) {
        ids.withLock { ids in
            ids = new
            hasItems.store(!new.isEmpty, ordering: .relaxed)
        }
    }

    package func contains(_ id: ULID) -> Bool { hasItems.load(ordering: .relaxed) && ids.withLock { $0.contains(id) } }

    /// Runs `work` with the message as the current activity. Skips it and returns nil if the message is quarantined.
    @discardableResult
    package func runUnlessQuarantined<Result, Failure>(
        _ message: MessageID?, stage: StaticString, _ work: () throws(Failure) -> Result
    ) throws(Failure) -> Result? {
        guard let message else { return try work() }
        return contains(message.ulid) ? nil : try Activity(.message, message.ulid, stage).run(work)
    }
}

/// Computes the id of a request or submission from its parts. A cryptographic hash is not needed: the id includes the client's
/// name, so a client that forges a collision delays only its own requests.
package struct ItemDigest: Sendable {
    private let clientChecksum: UInt32
    private var checksum = CRC32C()
    private var lengthHash: UInt64 = 0

    package init(clientChecksum: String) {
        var checksum = CRC32C()
        checksum.update(clientChecksum.utf8)
        self.clientChecksum = checksum.value
    }

    package mutating func add(_ bytes: UnsafeRawBufferPointer) {
        checksum.update(bytes.bytes)
        lengthHash &+= UInt64(bytes.count)
    }

    package mutating func add(_ text: String) {
        checksum.update(text.utf8)
        add(length: UInt64(text.utf8.count))
    }

    /// Adds only a part's length, for a part that is secret or too long to read twice.
    package mutating func add(length count: UInt64) { lengthHash = lengthHash &* 0x9e37_79b9_7f4a_7c15 &+ count }

    package mutating func reset() { (checksum, lengthHash) = (CRC32C(), 0) }

    package var id: ULID { ULID(high: UInt64(checksum.value) << 32 | UInt64(clientChecksum), low: lengthHash) }
}
