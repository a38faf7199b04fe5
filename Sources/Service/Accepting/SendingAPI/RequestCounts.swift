internal import Synchronization

/// Counts the responses of the sending API since the process started, for `/metrics`.
package final class RequestCounts: Sendable {
    package struct Key: Hashable, Sendable {
        package let api: String
        package let status: Int
    }

    private let counts = Mutex<[Key: UInt64]>([:])

    package init() {}

    package var all: [Key: UInt64] { counts.withLock { $0 } }

    func increment(api: String, status: Int) { counts.withLock { $0[Key(api: api, status: status), default: 0] += 1 } }
}
