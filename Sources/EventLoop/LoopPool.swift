internal import Synchronization

/// Loops that do the expensive part of other loops' connections: TLS, and the system calls for large transfers.
package final class LoopPool: Sendable {
    private let loops: [Loop]
    private let assigned = Atomic(0)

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

    func nextLoop() -> Loop { loops[assigned.wrappingAdd(1, ordering: .relaxed).oldValue % loops.count] }

    /// On `home`: returns when the pool has done what that loop asked of it so far, such as sending last replies.
    package func catchUp(with home: Loop) async {
        for loop in loops {
            await withUnsafeContinuation { continuation in home.send(to: loop) { _ in continuation.resume() } }
        }
    }

    /// On `home`: stops the loops after what that loop asked of them so far.
    package func stop(from home: Loop) {
        for loop in loops { home.send(to: loop) { $0.stop() } }
    }
}
