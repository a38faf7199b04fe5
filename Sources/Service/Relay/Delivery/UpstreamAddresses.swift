internal import EventLoop
internal import Primitives
internal import Routing

/// Resolves an upstream's host names and caches the answers for a minute. The last good answer stays in use while DNS
/// fails (architecture.md, 'Threads'). Confined to the loop.
final class UpstreamAddresses {
    private static let cacheLifetime = Duration.seconds(60)

    struct Target {
        let address: SocketAddress
        let host: String
        /// `host[address]:port`
        let displayName: String
        /// The TLS requirements of an MX host; nil uses the upstream's settings.
        var tls: TLSPolicy?
    }

    struct Source {
        /// The entry of the `sourceAddresses` setting, as the operator wrote it.
        let configuredText: String
        let address: SocketAddress
    }

    private struct CachedLookup {
        var addresses: [SocketAddress]
        var resolvedAt: Instant
    }

    private let upstream: Upstream
    private let resolver: Resolver
    private var cachedLookups: [String: CachedLookup] = [:]
    private var rotationIndex = 0
    private let sources: [Source]
    private var sourceRotationIndex = 0

    init(_ upstream: Upstream, _ resolver: Resolver) {
        self.upstream = upstream
        self.resolver = resolver
        sources = upstream.sourceAddresses.compactMap { entry in
            IPAddress(entry).map { Source(configuredText: entry, address: .ip($0, port: 0)) }
        }
    }

    /// The configured addresses in order. The addresses of one host name rotate from call to call.
    func targets() async -> Result<[Target], ResolveError> {
        var targets: [Target] = []
        var failure: ResolveError?
        rotationIndex += 1
        for text in upstream.addresses {
            if let address = SocketAddress(text), address.port != nil {
                targets.append(UpstreamAddresses.target(address, host: address.host))
                continue
            }
            guard let (host, port) = SocketAddress.splitHostPort(text) else { continue }
            do throws(ResolveError) {
                let found = try await addresses(of: host, port: port)
                for index in found.indices {
                    targets.append(UpstreamAddresses.target(found[(index + rotationIndex) % found.count], host: host))
                }
            } catch {
                failure = error
            }
        }
        if targets.isEmpty {
            return .failure(failure ?? .failed(host: upstream.name, reason: "no usable address"))
        }
        return .success(targets)
    }

    private func addresses(of host: String, port: UInt16) async throws(ResolveError) -> [SocketAddress] {
        let key = "\(host):\(port)"
        if let answer = cachedLookups[key], Clock.instant() - answer.resolvedAt < UpstreamAddresses.cacheLifetime {
            return answer.addresses
        }
        do throws(ResolveError) {
            let found = try await resolver.resolve(host: host, port: port)
            cachedLookups[key] = CachedLookup(addresses: found, resolvedAt: Clock.instant())
            return found
        } catch {
            guard let old = cachedLookups[key] else { throw error }
            cachedLookups[key]?.resolvedAt = Clock.instant()
            return old.addresses
        }
    }

    /// False if source addresses are configured and none of these entries has the target's IP version.
    func mayConnect(to target: SocketAddress, from entries: [String]) -> Bool {
        sources.isEmpty
            || sources.contains { entries.contains($0.configuredText) && $0.address.isSameFamily(as: target) }
    }

    /// Reorders the targets so that those with the same IP version as the source address `entry` come first.
    func ordered(_ targets: [Target], for entry: String?) -> [Target] {
        guard let source = sources.first(where: { $0.configuredText == entry })?.address else { return targets }
        return targets.filter { $0.address.isSameFamily(as: source) }
            + targets.filter { !$0.address.isSameFamily(as: source) }
    }

    /// The local address to bind: the first of `entries` that fits, or else the next in rotation. Nil lets the system choose.
    func source(for target: SocketAddress, preferring entries: [String]) -> Source? {
        let fitting = entries.compactMap { entry in
            sources.first { $0.configuredText == entry && $0.address.isSameFamily(as: target) }
        }
        // Nodes may share one list, of which each has only some addresses.
        if let source = fitting.dropLast().first(where: { $0.address.address?.isNotAssignedLocally == false })
            ?? fitting.last
        {
            return source
        }
        for _ in sources.indices {
            sourceRotationIndex = (sourceRotationIndex + 1) % sources.count
            if sources[sourceRotationIndex].address.isSameFamily(as: target) { return sources[sourceRotationIndex] }
        }
        return nil
    }

    private static func target(_ address: SocketAddress, host: String) -> Target {
        let port = address.port.map { ":\($0)" } ?? ""
        return Target(address: address, host: host, displayName: "\(host)[\(address.host)]\(port)")
    }
}

extension SocketAddress {
    fileprivate func isSameFamily(as other: SocketAddress) -> Bool {
        switch (address, other.address) {
        case (.v4, .v4), (.v6, .v6): true
        default: false
        }
    }
}
