internal import DNS
internal import EventLoop
internal import Platform
internal import Primitives
internal import SMTP

/// Fetches and caches the MTA-STS policies of recipient domains (RFC 8461). Confined to the loop.
///
/// A valid policy survives failed refreshes and restarts, so that an attacker gains nothing by blocking a request.
/// libcurl blocks, so each fetch takes a thread from a pool, and a slow web server delays only its own domain.
final class STSPolicyCache {
    typealias LookUp = (String, DNSRecordType) async throws(DNSError) -> DNSAnswer
    /// Fetches a policy, and blocks. The arguments are the domain, its web server's address and the CA file.
    typealias Fetch = @Sendable (String, IPAddress, String?) -> STSPolicy?

    /// The size of the cache, which includes domains without a policy.
    static let maximumDomains = 20_000
    /// How often the TXT record with the policy's current ID is queried.
    private static let recheckInterval = Duration.minutes(5)
    /// A policy of this age is fetched again even if its ID is unchanged, so that it never gets close to expiry.
    private static let renewalInterval = Duration.hours(24)
    /// How many fetches may wait for a thread. Any further fetch fails immediately.
    private static let maximumWaitingFetches = 1000
    private static let fileName = "mta-sts"
    private static let savingDelay = Duration.seconds(5)

    private struct Entry {
        var policy: STSPolicy?
        var policyID = ""
        var fetchedAt = WallTime(milliseconds: 0)
        var checkedAt: Instant

        func policy(at now: WallTime) -> STSPolicy? {
            policy.flatMap { now - fetchedAt < $0.maximumAge ? $0 : nil }
        }
    }

    private let loop: Loop
    private let directory: String
    private let fetch: Fetch
    private var entries: [String: Entry] = [:]
    private var refreshTasksByDomain: [String: Task<Void, Never>] = [:]
    private var idleThreads: [WorkThread]
    private var threadWaiters: [UnsafeContinuation<WorkThread, Never>] = []
    private var isSaveScheduled = false

    init(
        loop: Loop, threads: [WorkThread], directory: String,
        fetch: @escaping Fetch = { try? STSPolicyFile.fetch($0, at: $1, caFile: $2).get() }
    ) {
        self.loop = loop
        self.directory = directory
        self.fetch = fetch
        idleThreads = threads
        load()
    }

    /// The domain's valid policy, if it has one. `caFile` replaces the system's certificate authorities.
    func policy(of domain: String, caFile: String?, lookUp: @escaping LookUp) async -> STSPolicy? {
        if let entry = entries[domain], Clock.instant() - entry.checkedAt < STSPolicyCache.recheckInterval {
            return entry.policy(at: Clock.wall())
        }
        let task = refreshTasksByDomain[domain] ?? loop.spawnLocal { await self.renew(domain, caFile, lookUp) }
        refreshTasksByDomain[domain] = task
        await task.value
        return entries[domain]?.policy(at: Clock.wall())
    }

    /// Refreshes the domain's cache entry. Concurrent callers of `policy` share one refresh.
    private func renew(_ domain: String, _ caFile: String?, _ lookUp: LookUp) async {
        let now = Clock.now()
        let known = entries[domain].flatMap { $0.policy(at: now.wall) == nil ? nil : $0 }
        let new = await fetchNewer(than: known, domain, caFile, lookUp)
        evictIfFull(Clock.now())
        entries[domain] = new ?? known ?? Entry(checkedAt: now.instant)
        entries[domain]?.checkedAt = Clock.instant()
        refreshTasksByDomain[domain] = nil
        if new != nil { scheduleSave() }
    }

    /// Fetches the policy if it has changed or is due for renewal; nil if neither applies or the fetch fails.
    private func fetchNewer(
        than known: Entry?, _ domain: String, _ caFile: String?, _ lookUp: LookUp
    ) async -> Entry? {
        let answer = try? await lookUp("_mta-sts.\(domain)", .txt)
        guard let id = STSPolicy.identifier(in: answer?.texts ?? []) else { return nil }
        let now = Clock.now()
        if let known, known.policyID == id, now.wall - known.fetchedAt < STSPolicyCache.renewalInterval { return nil }
        let host = "mta-sts.\(domain)"
        var address = (try? await lookUp(host, .a))?.addresses.first
        if address == nil { address = (try? await lookUp(host, .aaaa))?.addresses.first }
        guard let address, let thread = await acquireThread() else { return nil }
        let policy = await thread.run { [fetch] in fetch(domain, address, caFile) }
        releaseThread(thread)
        return policy.map { Entry(policy: $0, policyID: id, fetchedAt: Clock.wall(), checkedAt: now.instant) }
    }

    private func acquireThread() async -> WorkThread? {
        if let thread = idleThreads.popLast() { return thread }
        guard threadWaiters.count < STSPolicyCache.maximumWaitingFetches else { return nil }
        return await withUnsafeContinuation { threadWaiters.append($0) }
    }

    private func releaseThread(_ thread: WorkThread) {
        if threadWaiters.isEmpty {
            idleThreads.append(thread)
        } else {
            threadWaiters.removeFirst().resume(returning: thread)
        }
    }

    /// If the cache is full, evicts domains without a policy, then policies that expire within a day, then an arbitrary entry.
    private func evictIfFull(_ now: Now) {
        guard entries.count >= STSPolicyCache.maximumDomains else { return }
        entries = entries.filter { $0.value.policy(at: now.wall) != nil }
        guard entries.count >= STSPolicyCache.maximumDomains else { return }
        entries = entries.filter { $0.value.policy(at: now.wall + .hours(24)) != nil }
        if entries.count >= STSPolicyCache.maximumDomains, let any = entries.first?.key { entries[any] = nil }
    }

    // MARK: Persistence

    /// Schedules a write of the cache file. The delay combines many changes into one write.
    private func scheduleSave() {
        guard !isSaveScheduled else { return }
        isSaveScheduled = true
        loop.scheduleTimer(at: Clock.instant() + STSPolicyCache.savingDelay) { [self] in
            loop.spawnLocal { await self.writeCacheFile() }
        }
    }

    private func writeCacheFile() async {
        let thread = await acquireThread()
        isSaveScheduled = false
        guard let thread else { return }
        let now = Clock.wall()
        var text = ""
        for (domain, entry) in entries {
            guard let policy = entry.policy(at: now) else { continue }
            let fields = [
                domain, entry.policyID, "\(entry.fetchedAt.milliseconds)", policy.mode.rawValue,
                "\(policy.maximumAge.milliseconds)", policy.mxPatterns.joined(separator: ","),
            ]
            text += fields.joined(separator: "\t") + "\n"
        }
        // If the write fails, the policies are simply fetched again after the next start.
        await thread.run { [bytes = Array(text.utf8), directory] in
            try? writeFileAtomically(STSPolicyCache.fileName, in: directory, bytes)
        }
        releaseThread(thread)
    }

    private func load() {
        guard let bytes = try? readFile(directory + "/" + STSPolicyCache.fileName) else { return }
        for line in String(decoding: bytes, as: UTF8.self).split(separator: "\n").prefix(STSPolicyCache.maximumDomains)
        {
            let fields = line.split(separator: "\t", omittingEmptySubsequences: false).map(String.init)
            guard fields.count == 6, let fetched = Int64(fields[2]), let mode = STSPolicy.Mode(rawValue: fields[3]),
                let age = Int64(fields[4])
            else { continue }
            let policy = STSPolicy(
                mode: mode, mxPatterns: fields[5].split(bytes: ","), maximumAge: .milliseconds(age))
            // Backdate the last check, so that the first use queries the policy's ID.
            entries[fields[0]] = Entry(
                policy: policy, policyID: fields[1], fetchedAt: WallTime(milliseconds: fetched),
                checkedAt: Clock.instant() + (Duration.zero - STSPolicyCache.recheckInterval))
        }
    }
}
