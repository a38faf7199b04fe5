internal import Configuration
internal import DNS
internal import EventLoop
internal import Primitives

/// The DNS resolver of direct delivery. Confined to the loop.
///
/// It is renewed and tested at each reload, and periodically while it fails or cannot validate. A new libunbound context reads
/// `/etc/resolv.conf` again, and has no cached failures.
///
/// If the name servers strip signatures, every signed domain looks forged, so it then works without DNSSEC. It never does so
/// once validation has worked, because whoever can strip signatures could otherwise turn DANE off.
final class RenewingResolver {
    private enum Condition { case working, cannotValidate, failing }

    private enum Finding {
        case working(DNSResolver)
        case cannotValidate(plain: DNSResolver, reason: String)
        case failing(reason: String)
    }

    private static let shortestPause = Duration.seconds(1)
    /// Lookups for broken domains fail all the time, so this also limits how often they cost the cache.
    private static let longestPause = Duration.seconds(30)

    private let host: NodeHost
    private var settings: Configuration.DNS
    private var resolver: DNSResolver
    private var condition = Condition.working
    private var hasValidated = false
    /// The test that decides whether to validate. Lookups wait for it.
    private var decidingTest: Task<Void, Never>?
    /// Identifies the test that is scheduled or running; nil if there is none.
    private var pendingTest: Int?
    private var testCount = 0
    private var pause = RenewingResolver.shortestPause
    private var nextTestTime = Clock.instant()

    /// - Parameter resolver: A new resolver with these settings.
    init(_ settings: Configuration.DNS, _ resolver: DNSResolver, host: NodeHost) {
        (self.settings, self.resolver, self.host) = (settings, resolver, host)
        reload(settings, resolver)
    }

    /// - Parameter new: A new resolver with these settings.
    func reload(_ settings: Configuration.DNS, _ new: DNSResolver) {
        (self.settings, resolver, pause) = (settings, new, Self.shortestPause)
        if settings.settings.trustAnchorFile == nil { hasValidated = false }
        let number = beginTest()
        let task = host.loop.spawnLocal { await self.runTest(number) }
        decidingTest = mayStopValidating ? task : nil
    }

    func lookUp(_ name: String, _ type: DNSRecordType) async throws(DNSError) -> DNSAnswer {
        while let task = decidingTest {
            await task.value
            if decidingTest == task { decidingTest = nil }
        }
        do throws(DNSError) {
            return try await lookUp(name, type, with: resolver)
        } catch {
            scheduleTest()
            throw error
        }
    }

    private func lookUp(_ name: String, _ type: DNSRecordType, with resolver: DNSResolver) async throws(DNSError)
        -> DNSAnswer
    {
        let answer = try await resolver.lookUp(name, type)
        if answer.isDNSSECValidated { hasValidated = true }
        return answer
    }

    private var mayStopValidating: Bool {
        settings.settings.trustAnchorFile != nil && !settings.isValidationDemanded && !hasValidated
    }

    // MARK: Tests

    /// Supersedes any earlier test.
    private func beginTest() -> Int {
        testCount += 1
        pendingTest = testCount
        return testCount
    }

    private func scheduleTest() {
        guard pendingTest == nil else { return }
        let number = beginTest()
        host.loop.scheduleTimer(at: max(nextTestTime, Clock.instant())) { [weak self] in
            guard let self, pendingTest == number else { return }
            host.loop.spawnLocal { await self.runTest(number) }
        }
    }

    private func runTest(_ number: Int) async {
        let finding = await testNewResolver()
        guard pendingTest == number else { return }
        pendingTest = nil
        adopt(finding)
        if condition == .working {
            (nextTestTime, pause) = (Clock.instant() + Self.longestPause, Self.shortestPause)
        } else {
            (nextTestTime, pause) = (Clock.instant() + pause, min(pause + pause, Self.longestPause))
            scheduleTest()
        }
    }

    private func testNewResolver() async -> Finding {
        var plain: DNSResolver?
        do {
            // The plain query comes first. A name server that starts between the two would otherwise seem to strip signatures.
            if mayStopValidating { plain = try await workingResolver(DNSSettings(servers: settings.settings.servers)) }
            return .working(try await workingResolver(settings.settings))
        } catch {
            guard let plain, mayStopValidating else { return .failing(reason: "\(error)") }
            return .cannotValidate(plain: plain, reason: "\(error)")
        }
    }

    private func workingResolver(_ settings: DNSSettings) async throws -> DNSResolver {
        let new = try DNSResolver(settings, on: host.loop)
        _ = try await lookUp(".", .mx, with: new)
        return new
    }

    private func adopt(_ finding: Finding) {
        let former = condition
        switch finding {
        case .working(let new):
            (resolver, condition) = (new, .working)
            if former != condition { host.log("dns-working", .info, []) }
        case .cannotValidate(let plain, let reason):
            (resolver, condition) = (plain, .cannotValidate)
            guard former != condition else { return }
            host.log("dnssec-unavailable", .warning, [.init("reason", reason), .init("effect", "no DANE")])
        case .failing(let reason):
            condition = .failing
            if former != condition { host.log("dns-failing", .warning, [.init("reason", reason)]) }
        }
    }
}
