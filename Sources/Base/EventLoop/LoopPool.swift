internal import Synchronization

/// Worker event loops to which other loops offload expensive connection work: TLS, and the system calls of large transfers.
package final class LoopPool: Sendable {
    private let loops: [Loop]
    private let roundRobinCounter = Atomic(0)

    package init(count: Int) throws(SystemError) {
        var loops: [Loop] = []
        do throws(SystemError) {
            for _ in 0..<count {
                let loop = try Loop(name: "io")
                try loop.start()
                loops.append(loop)
            }
        } catch {
            for loop in loops { loop.stop() }
            throw error
        }
        self.loops = loops
    }

    func nextLoop() -> Loop { loops[roundRobinCounter.wrappingAdd(1, ordering: .relaxed).oldValue % loops.count] }

    /// Waits until the pool has processed all earlier requests from `home`, such as sending last replies. Call this on
    /// `home`.
    package func synchronize(with home: Loop) async {
        for loop in loops {
            await withUnsafeContinuation { continuation in home.postBatched(to: loop) { _ in continuation.resume() } }
        }
    }

    /// Stops the pool's loops after they have processed all earlier requests from `home`. Call this on `home`.
    package func stop(from home: Loop) {
        for loop in loops { home.postBatched(to: loop) { $0.stop() } }
    }
}
