internal import Configuration
internal import Node
internal import Platform
internal import Primitives
internal import Relay
internal import Routing
internal import Synchronization

/// Runs the checks of idle relay hosts that the node asks for (`Node/Health/NodeChecks.swift`).
final class UpstreamChecker: Sendable {
    /// Longer than the pause of servers that delay their greeting on purpose.
    private static let checkTimeout = Duration.seconds(30)

    private let relay: RelayHandle
    private let upstreamsBeingChecked = Mutex<Set<String>>([])

    init(_ relay: RelayHandle) { self.relay = relay }

    /// Returns when its task is cancelled.
    func run() async {
        let sleeper = Sleeper("check-timer")
        // Of what outdates an upstream's findings without changing its settings.
        var digests: [String: Int] = [:]
        while await !sleeper.sleep(seconds: 2), !Task.isCancelled {
            let configuration = relay.currentConfiguration
            let interval = configuration.delivery.checkInterval
            for upstream in configuration.upstreams {
                var hasher = Hasher()
                hasher.combine(interval == nil)
                // `upstream-secret-unusable` reports a file that cannot be read.
                hasher.combine(upstream.login?.files.map { try? SecretFile.readText($0.path) })
                let digest = hasher.finalize()
                let previous = digests.updateValue(digest, forKey: upstream.name)
                if previous != digest, upstream.login != nil { await relay.republishConfigurationChecksums() }
                if previous ?? digest != digest {
                    await relay.read { node, _ in node.resetUpstreamCheck(upstream.name) }
                }
            }
            guard let interval else { continue }
            let busy = upstreamsBeingChecked.withLock { $0 }
            for upstream in await relay.read({ $0.upstreamsDueForCheck(every: interval, at: $1) })
            where !busy.contains(upstream.name) {
                upstreamsBeingChecked.withLock { _ = $0.insert(upstream.name) }
                Task(executorPreference: TaskPool.shared) {
                    _ = await self.relay.check(upstream, timeLimit: Self.checkTimeout)
                    self.upstreamsBeingChecked.withLock { _ = $0.remove(upstream.name) }
                }
            }
        }
    }
}
