internal import DNS
internal import EventLoop
package import Node
package import NodeServices
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission
internal import Synchronization

/// Looks up the DNS records of DKIM keys. Activates a pending key once its record is published, and reports a signing key whose
/// record is missing or wrong. Keys from the configuration file are looked up only when the domains are listed.
package final class DKIMRecordMonitor: ProblemSource, Sendable {
    struct DNSCheckResult: Sendable {
        var state: DomainsAnswer.DNSState
        var detail: String?
        var checkedAt = Clock.instant()
        /// Whether an earlier lookup on this node found the key.
        var wasPublished = false
    }

    private struct State {
        var checks: [DomainKey: DNSCheckResult] = [:]
        var problems: [Problem] = []
        /// `requestedRefreshCount` counts the calls of `refresh`; `completedRefreshCount` counts those whose DNS
        /// lookups have finished.
        var requestedRefreshCount = 0
        var completedRefreshCount = 0
    }

    private static let maximumConcurrentLookups = 64

    private let services: NodeServices
    private let state = Mutex(State())
    private let sleeper = Sleeper("domain-timer")

    package init(_ services: NodeServices) { self.services = services }

    package func reportStatus(in status: inout NodeStatus) { status.problems += state.withLock { $0.problems } }

    func lastCheck(of key: DomainKey) -> DNSCheckResult? { state.withLock { $0.checks[key.dnsRecordIdentity] } }

    /// Asks `run` to look up all keys for a listing, and waits at most 3 s for the results.
    func refresh() async {
        let wanted = state.withLock {
            $0.requestedRefreshCount += 1
            return $0.requestedRefreshCount
        }
        sleeper.wake()
        let deadline = Clock.instant() + .seconds(3)
        while state.withLock({ $0.completedRefreshCount < wanted }), Clock.instant() < deadline {
            do { try await Task.sleep(for: .milliseconds(20)) } catch { return }
        }
    }

    /// Returns when its task is cancelled.
    package func run() async {
        while !Task.isCancelled {
            let (requested, served) = state.withLock { ($0.requestedRefreshCount, $0.completedRefreshCount) }
            await checkDNSRecords(isForListing: requested > served)
            state.withLock { $0.completedRefreshCount = requested }
            await sleeper.sleep(seconds: 2)
        }
    }

    private func checkDNSRecords(isForListing: Bool) async {
        let configuration = services.process.currentConfiguration
        let managed = await services.process.managedDKIMKeys()
        let all = managed.map(\.key) + configuration.domainKeys.all
        let due = (isForListing ? all : managed.filter { $0.state != .retired }.map(\.key)).filter { key in
            guard let check = lastCheck(of: key) else { return true }
            // Listings cause at most 20 lookups a second, however many domains there are.
            let interval: Duration =
                isForListing ? .milliseconds(50) * all.count : check.state == .published ? .minutes(15) : .seconds(15)
            return Clock.instant() - check.checkedAt >= interval
        }
        let found = await DKIMRecordMonitor.lookUp(due, servers: configuration.dns.settings.servers)
        state.withLock { state in
            let current = Set(all.map(\.dnsRecordIdentity))
            state.checks = state.checks.filter { current.contains($0.key) }.merging(found) { old, new in
                var check = new
                check.wasPublished = old.wasPublished || old.state == .published
                return check
            }
        }
        await activate(managed.filter { $0.state == .pending && lastCheck(of: $0.key)?.state == .published })
        let problems = managed.filter { $0.state == .signing }.compactMap { problem(of: $0) }
        state.withLock { $0.problems = Array(problems.prefix(20)) }
    }

    /// Activates the keys. If the write fails, the next review retries it, and `status` shows the cause.
    private func activate(_ keys: [ManagedDKIMKey]) async {
        guard !keys.isEmpty else { return }
        let time = await services.state.time().rfc3339
        _ = await services.records.write(keys.map { $0.stored.activation(at: time).recordWrite })
    }

    private func problem(of managed: ManagedDKIMKey) -> Problem? {
        let key = managed.key
        guard let check = lastCheck(of: key), check.state == .missing || check.state == .wrong else { return nil }
        // No warning in a new key's first hour: another node found its record, but this resolver may still cache its absence.
        let isNew = WallTime(rfc3339: managed.activatedAt ?? "").map { Clock.wall() - $0 < .hours(1) } ?? false
        guard check.wasPublished || !isNew else { return nil }
        return Problem(
            .dkimUnpublished, severity: .warning, subject: key.domain,
            summary: "the DKIM record \(key.recordName) \(check.detail ?? "is missing")",
            effect: "receivers cannot verify the signatures of \(key.domain), and may reject its mail",
            automaticAction: "keeps signing with the key, and looks up the record every 15 s",
            remedy: [.step("publish the record that this command prints", run: "baton domain list \(key.domain)")])
    }

    /// Looks up the keys' DNS records without DNSSEC validation, which most receivers do not require either.
    private static func lookUp(_ keys: [DomainKey], servers: [SocketAddress]) async -> [DomainKey: DNSCheckResult] {
        guard !keys.isEmpty else { return [:] }
        do {
            return try await DNSResolver.withTemporaryResolver(DNSSettings(servers: servers)) { resolver, loop in
                var (rest, checks) = (keys[...], [DomainKey: DNSCheckResult]())
                let workers = (0..<min(keys.count, maximumConcurrentLookups)).map { _ in
                    loop.spawnLocal {
                        while let key = rest.popFirst() {
                            let check = await DNSCheckResult(of: key, resolver)
                            checks[key.dnsRecordIdentity] = check
                        }
                    }
                }
                for worker in workers { await worker.value }
                return checks
            }
        } catch {
            return Dictionary(keys.map { ($0.dnsRecordIdentity, DNSCheckResult(state: .failed, detail: "\(error)")) }) {
                $1
            }
        }
    }
}

extension DKIMRecordMonitor.DNSCheckResult {
    fileprivate init(of key: DomainKey, _ resolver: DNSResolver) async {
        do throws(DNSError) {
            switch KeyRecord(key.key).publicationStatus(among: try await resolver.lookUp(key.recordName, .txt).texts) {
            case .published: self.init(state: .published)
            case .testing: self.init(state: .published, detail: "has t=y, so receivers treat the mail as unsigned")
            case .missing: self.init(state: .missing)
            case .revoked: self.init(state: .wrong, detail: "revokes the key (p= is empty)")
            case .wrong(let reason): self.init(state: .wrong, detail: reason)
            }
        } catch {
            self.init(state: .failed, detail: error.description)
        }
    }
}

extension DomainKey {
    /// The key without the settings that do not affect its DNS record, for use as a dictionary key.
    fileprivate var dnsRecordIdentity: DomainKey { DomainKey(domain: domain, selector: selector, key: key) }
}
