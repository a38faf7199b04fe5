import TestSupport
import Testing

@testable import Node

@Suite(.timeLimited)
struct ConnectionPoolTests: ComponentTests {
    @Test("the most recently used connection is reused, and a closed one never")
    func reuse() {
        var pool = ConnectionPool()
        let ids = (1...3).map { ConnectionID(UInt64($0)) }
        for id in ids {
            pool.beginConnecting()
            pool.endConnecting()
            pool.addIdle(id)
        }
        pool.remove(ids[2], wasReady: true)
        #expect(pool.takeIdle() == ids[1])
        #expect(pool.busyCount == 1)
        pool.addPipelinable(ids[1])
        pool.remove(ids[1], wasReady: true)
        #expect(pool.takePipelinable() == nil)
    }

    @Test("a connection that fails while opening frees its place")
    func failure() {
        var pool = ConnectionPool()
        pool.beginConnecting()
        pool.remove(ConnectionID(1), wasReady: false)
        #expect([pool.openCount, pool.connectingCount] == [0, 0])
    }
}
