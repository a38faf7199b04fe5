internal import DNS
internal import EventLoop
internal import Platform
internal import Primitives
internal import SMTP

/// The MTA-STS policies of recipient domains (RFC 8461): asked for by DNS and HTTPS, and kept as long as they say.
///
/// A policy that is in force outlives every failure to ask again, and a restart: whoever could suppress it would gain by that.
/// Confined to its loop; libcurl blocks, each time on a thread of its own: a slow web server holds up its own domain only.
final class STSPolicies {
    typealias LookUp = (String, DNSRecordType) async throws(DNSError) -> DNSAnswer
    /// Of a domain, whose web server has this address, trusting these authorities. Blocks.
    typealias Fetch = @Sendable (String, IPAddress, String?) -> STSPolicy?

    /// Domains that are remembered, those without a policy too.
    static let maximumDomains = 20_000
    /// The TXT record, which names a policy's present version, is looked at again after this.
    private static let recheck = Duration.minutes(5)
    /// A policy is fetched again after this even when its version is the same, so that it never comes near its end.
    private static let renewal = Duration.hours(24)
    /// Domains that may wait for a thread; one more goes without a policy, as if its web server had failed.
    private static let maximumWaiting = 1000
    private static let fileName = "mta-sts"
    private static let savingDelay = Duration.seconds(5)

    private struct Entry {
        /// Nil for a domain without one.
        var policy: STSPolicy?
        var id = ""
        var fetched = WallTime(milliseconds: 0)
        var looked: Instant

        func policy(at now: WallTime) -> STSPolicy? {
            policy.flatMap { now - fetched < $0.maximumAge ? $0 : nil }
        }
    }

    private let loop: Loop
    private let directory: String
    private let fetch: Fetch
    private var entries: [String: Entry] = [:]
    private var asking: [String: Task<Void, Never>] = [:]
    private var idle: [WorkThread]
    private var waiting: [UnsafeContinuation<WorkThread, Never>] = []
    private var isSaving = false

    init(
        loop: Loop, threads: [WorkThread], directory: String,
        fetch: @escaping Fetch = { try? STSPolicyFile.fetch($0, at: $1, caFile: $2).get() }
    ) {
        self.loop = loop
        self.directory = directory
        self.fetch = fetch
        idle = threads
        load()
    }

    /// The policy in force; nil without one. `caFile`: whom to trust in place of the system's authorities.
    func policy(of domain: String, caFile: String?, lookUp: @escaping LookUp) async -> STSPolicy? {
        if let entry = entries[domain], Clock.instant() - entry.looked < STSPolicies.recheck {
            return entry.policy(at: Clock.wall())
        }
        let task = asking[domain] ?? loop.spawnLocal { await self.renew(domain, caFile, lookUp) }
        asking[domain] = task
        await task.value
        return entries[domain]?.policy(at: Clock.wall())
    }

    /// Whoever needs the policy meanwhile waits for this one question.
    private func renew(_ domain: String, _ caFile: String?, _ lookUp: LookUp) async {
        let now = Clock.now()
        let known = entries[domain].flatMap { $0.policy(at: now.wall) == nil ? nil : $0 }
        let new = await newer(than: known, domain, caFile, lookUp)
        makeRoom(Clock.now())
        entries[domain] = new ?? known ?? Entry(looked: now.instant)
        entries[domain]?.looked = Clock.instant()
        asking[domain] = nil
        if new != nil { save() }
    }

    /// Nil when there is none, or none that can be had now.
    private func newer(
        than known: Entry?, _ domain: String, _ caFile: String?, _ lookUp: LookUp
    ) async -> Entry? {
        let answer = try? await lookUp("_mta-sts.\(domain)", .txt)
        guard let id = STSPolicy.identifier(in: answer?.texts ?? []) else { return nil }
        let now = Clock.now()
        if let known, known.id == id, now.wall - known.fetched < STSPolicies.renewal { return nil }
        let host = "mta-sts.\(domain)"
        var address = (try? await lookUp(host, .a))?.addresses.first
        if address == nil { address = (try? await lookUp(host, .aaaa))?.addresses.first }
        guard let address, let thread = await thread() else { return nil }
        let policy = await thread.run { [fetch] in fetch(domain, address, caFile) }
        giveBack(thread)
        return policy.map { Entry(policy: $0, id: id, fetched: Clock.wall(), looked: now.instant) }
    }

    private func thread() async -> WorkThread? {
        if let thread = idle.popLast() { return thread }
        guard waiting.count < STSPolicies.maximumWaiting else { return nil }
        return await withUnsafeContinuation { waiting.append($0) }
    }

    private func giveBack(_ thread: WorkThread) {
        if waiting.isEmpty { idle.append(thread) } else { waiting.removeFirst().resume(returning: thread) }
    }

    /// At the limit those without a policy go, then all whose policy ends within a day.
    private func makeRoom(_ now: Now) {
        guard entries.count >= STSPolicies.maximumDomains else { return }
        entries = entries.filter { $0.value.policy(at: now.wall) != nil }
        guard entries.count >= STSPolicies.maximumDomains else { return }
        entries = entries.filter { $0.value.policy(at: now.wall + .hours(24)) != nil }
        if entries.count >= STSPolicies.maximumDomains, let any = entries.first?.key { entries[any] = nil }
    }

    // MARK: The file

    /// Soon, once for many.
    private func save() {
        guard !isSaving else { return }
        isSaving = true
        loop.timer(at: Clock.instant() + STSPolicies.savingDelay) { [self] in
            loop.spawnLocal { await self.write() }
        }
    }

    private func write() async {
        let thread = await thread()
        isSaving = false
        guard let thread else { return }
        let now = Clock.wall()
        var text = ""
        for (domain, entry) in entries {
            guard let policy = entry.policy(at: now) else { continue }
            let fields = [
                domain, entry.id, "\(entry.fetched.milliseconds)", policy.mode.rawValue,
                "\(policy.maximumAge.milliseconds)", policy.hosts.joined(separator: ","),
            ]
            text += fields.joined(separator: "\t") + "\n"
        }
        // One that can't be written is fetched anew after the next start.
        await thread.run { [bytes = Array(text.utf8), directory] in
            try? writeFile(STSPolicies.fileName, in: directory, bytes)
        }
        giveBack(thread)
    }

    private func load() {
        guard let bytes = try? readFile(directory + "/" + STSPolicies.fileName) else { return }
        for line in String(decoding: bytes, as: UTF8.self).split(separator: "\n").prefix(STSPolicies.maximumDomains) {
            let fields = line.split(separator: "\t", omittingEmptySubsequences: false).map(String.init)
            guard fields.count == 6, let fetched = Int64(fields[2]), let mode = STSPolicy.Mode(rawValue: fields[3]),
                let age = Int64(fields[4])
            else { continue }
            let policy = STSPolicy(
                mode: mode, hosts: fields[5].split(bytes: ","), maximumAge: .milliseconds(age))
            // Looked at long ago: its version is asked for at the first use.
            entries[fields[0]] = Entry(
                policy: policy, id: fields[1], fetched: WallTime(milliseconds: fetched),
                looked: Clock.instant() + (Duration.zero - STSPolicies.recheck))
        }
    }
}
