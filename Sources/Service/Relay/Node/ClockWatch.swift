internal import Cluster
internal import EventLoop
internal import HistoryRecording
internal import Node
internal import Primitives

/// Compares the system's wall clock with the peers', and makes `Clock` follow the majority. Confined to the loop.
final class ClockWatch {
    private unowned let host: NodeHost
    /// The system clock's `Now.monotonicOrigin` at the last review.
    private var lastSystemClockOrigin = Clock.systemNow().monotonicOrigin
    private var majorityClockOrigin: WallTime?

    init(_ host: NodeHost) { self.host = host }

    /// Call it before the node starts, and after the known peers are loaded.
    func start() {
        host.feed(.timeAgreed(false))
        host.loop.addTurnHook { [weak self] in self?.checkForClockStep() }
        host.peers?.onPeerClock = { [weak self] in self?.adoptMajorityTime() }
        adoptMajorityTime()
        let host = host
        host.loop.spawnLocal { while await host.sleepWhileRunning(.seconds(1)) { self.adoptMajorityTime() } }
    }

    /// Runs in every turn of the loop, so that the nodes follow within milliseconds if all their clocks are corrected at once.
    private func checkForClockStep() {
        if !Clock.systemNow().monotonicOrigin.agrees(with: lastSystemClockOrigin) { adoptMajorityTime() }
    }

    private func adoptMajorityTime() {
        let own = Clock.systemNow().monotonicOrigin
        if !own.agrees(with: lastSystemClockOrigin) { host.peers?.sendHelloToAllPeers() }
        lastSystemClockOrigin = own
        let size = host.peers == nil ? 1 : host.clusterSize
        guard let origin = MajorityTime.choose(own: own, peers: host.peers?.clockOrigins ?? [], nodes: size) else {
            return
        }
        let before = exchange(&majorityClockOrigin, with: origin)
        if before?.agrees(with: origin) == false { RetentionClock.recordStep() }
        Clock.adopt(origin: origin)
        if before == nil { host.feed(.timeAgreed(true)) }
    }
}
