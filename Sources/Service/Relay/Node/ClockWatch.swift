internal import Cluster
internal import EventLoop
internal import Node
internal import Primitives

/// Compares the system's wall clock with the peers', and makes `Clock` follow the majority. Confined to the loop.
final class ClockWatch {
    private unowned let host: NodeHost
    /// The system clock's `Now.origin` at the last review.
    private var lastOrigin = Clock.systemNow().origin
    private var isAgreed = false

    init(_ host: NodeHost) { self.host = host }

    /// Call it before the node starts, and after the known peers are loaded.
    func start() {
        host.feed(.timeAgreed(false))
        host.loop.addTurnHook { [weak self] in self?.checkForStep() }
        host.peers?.clockHeard = { [weak self] in self?.review() }
        review()
        let host = host
        host.loop.spawnLocal { while await host.pause(.seconds(1)) { self.review() } }
    }

    /// Runs in every turn of the loop, so that the nodes follow within milliseconds if all their clocks are corrected at once.
    private func checkForStep() {
        if !Clock.systemNow().origin.agrees(with: lastOrigin) { review() }
    }

    private func review() {
        let own = Clock.systemNow().origin
        if !own.agrees(with: lastOrigin) { host.peers?.refreshNow() }
        lastOrigin = own
        let size = host.peers == nil ? 1 : host.clusterSize
        guard let origin = MajorityTime.choose(own: own, peers: host.peers?.clockOrigins ?? [], nodes: size) else {
            return
        }
        Clock.adopt(origin: origin)
        guard !isAgreed else { return }
        isAgreed = true
        host.feed(.timeAgreed(true))
    }
}
