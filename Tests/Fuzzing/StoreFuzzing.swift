internal import Coordination
internal import Primitives
internal import Store

/// A message that can be read survives being written and read again.
func fuzzStoreMessage(_ bytes: [UInt8]) throws(Broken) {
    try expectStable(bytes, "a read lease's message") { try? ReadLeaseMessage($0).encoded }
    guard case .success(let message) = Result(catching: { try StoreMessage(bytes) }) else { return }
    try expect((try? StoreMessage(message.encoded)) == message, "\(message) changes when it is written")
}
