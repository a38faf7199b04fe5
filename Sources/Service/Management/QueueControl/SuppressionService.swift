internal import Cluster
internal import Configuration
package import Node
package import NodeServices
package import Primitives
internal import Routing
internal import SMTP

/// Reads and changes the suppression list. Every node has the whole list, so no peer is queried.
package struct SuppressionService: Service {
    package let services: NodeServices
    package let caller: Caller

    package init(_ services: NodeServices, for caller: Caller) { (self.services, self.caller) = (services, caller) }

    /// The most entries in one request, since they are written atomically.
    package static let maximumEntriesPerRequest = 10_000
    /// With `count=false`, a page ends after this many scan steps, so that the response is timely even if few entries match.
    private static let maximumScanStepsPerPage = 100

    package func list(_ filter: SuppressionFilter, after: String, limit: Int, isCounted: Bool)
        async throws(ServiceError) -> SuppressionsAnswer
    {
        let (source, now) = (services.suppressions, filter.now)
        // Counting the matches of a filter takes a scan of the whole list.
        let scansAll = isCounted && !filter.isEmpty
        var answer = SuppressionsAnswer(matched: 0, suppressions: [], next: nil)
        var cursor: String? = scansAll ? "" : after
        var isPast = !scansAll || after.isEmpty
        var steps = 0
        var lastKey = ""
        while let start = cursor, scansAll || answer.next == nil {
            if !isCounted, steps == Self.maximumScanStepsPerPage {
                answer.next = start
                break
            }
            steps += 1
            // Without a filter, the page and one more entry mostly suffice.
            let size = steps == 1 && filter.isEmpty ? limit + 1 : .max
            let found = try await source.scan(after: start, containing: filter.requiredSubstring, limit: size, at: now)
            cursor = found.next
            for record in found.records where scansAll || answer.next == nil {
                guard let entry = Suppression(record), filter.matches(entry) else { continue }
                answer.matched += 1
                isPast = isPast || (Suppression.prefix + after).utf8.lexicographicallyPrecedes(record.key.utf8)
                guard isPast, answer.next == nil else { continue }
                if answer.suppressions.count < limit {
                    answer.suppressions.append(SuppressionAnswer(entry))
                    lastKey = record.key
                } else {
                    answer.next = lastKey.removing(prefix: Suppression.prefix)
                }
            }
        }
        if !scansAll { answer.matched = isCounted ? try await source.count(at: now) : answer.suppressions.count }
        return answer
    }

    /// The entry that suppresses mail to this address or to its domain. Throws if there is none.
    package func find(_ address: String) async throws(ServiceError) -> SuppressionAnswer {
        let domain = Self.domainEntry(for: address)
        let found = try await services.suppressions
            .find(Set([address, domain].flatMap(Suppression.keys)), at: services.state.time())
        let entries = found.compactMap { Suppression($0) }
        guard let entry = entries.first(where: { !$0.address.hasPrefix(bytes: "@") }) ?? entries.first else {
            throw ServiceError("\(address) is not on the suppression list", .notFound)
        }
        return SuppressionAnswer(entry)
    }

    package func add(_ asked: SuppressionsRequest) async throws(ServiceError) -> SuppressionsChangeAnswer {
        try Self.checkCount(asked.suppressions.count)
        let now = await services.state.time()
        let end = try Parse.futureTime(asked.until, from: now)
        var change = SuppressionsChangeAnswer(
            dryRun: asked.dryRun == true || EnsureMode.isDryRunRequested, added: 0, changed: 0, removed: 0, refused: [])
        var entries: [String: Suppression] = [:]
        for (index, entry) in asked.suppressions.enumerated() {
            do throws(ServiceError) {
                let new = try suppression(entry, asked, until: end, now)
                let key = Suppression.key(new.address)
                entries[key] = entries[key].map(new.merged) ?? new
            } catch {
                change.refused.append(.init(index: index, address: entry.address, text: error.text))
            }
        }
        let isCurrent = await services.catchUpStore()
        let source = services.suppressions
        let existing = try await source.find(Set(entries.values.flatMap { Suppression.keys($0.address) }), at: now)
        // Entries under another spelling are replaced.
        let replaced = existing.filter { entries[$0.key] == nil }.map { RecordWrite(key: $0.key, value: nil) }
        change.added =
            entries.count - Set(existing.compactMap { Suppression($0) }.map { Suppression.key($0.address) }).count
        for record in existing {
            guard let old = Suppression(record), let asked = entries[Suppression.key(old.address)] else { continue }
            var new = asked.merged(with: old)
            entries[Suppression.key(old.address)] = new
            guard entries[record.key] != nil else { continue }
            if new == old, asked != old {
                entries[record.key] = nil
                change.kept = (change.kept ?? 0) + 1
            } else if EnsureMode.isRequested, isCurrent {
                (new.address, new.by, new.at, new.user) = (old.address, old.by, old.at, old.user)
                if new.write == old.write { entries[record.key] = nil }
            }
        }
        change.changed = entries.count - change.added
        if !entries.isEmpty { EnsureMode.markChangedIfDryRun() }
        guard !change.dryRun, !entries.isEmpty else { return change }
        let sorted = entries.values.map(\.write).sorted { $0.key < $1.key }
        try await auditAndRequireMajority(
            source.write(sorted + replaced, by: caller.name),
            as: .init(listing: Self.addresses(of: sorted)))
        return change
    }

    /// Counts the queued messages that entries for these addresses stop.
    package func countQueuedMail(_ query: Query<SuppressedMailParameter>, reach: QueryScope) async throws(ServiceError)
        -> SuppressedMailAnswer
    {
        let names = Set(try query.validated().map { canonicalAddress($0.value) })
        let configuration = services.process.currentConfiguration
        var answer = SuppressedMailAnswer(messages: 0, silent: [])
        if configuration.suppressions.check != .off {
            @Sendable func isNamed(_ address: Address) -> Bool {
                names.contains(canonicalAddress(address.bytes))
                    || names.contains(canonicalAddress("@" + address.domainKey))
            }
            var filter = QueueFilter()
            filter.unfinishedOnly = true
            filter.recipient = { [policy = configuration.recipients] address, original in
                let isListed =
                    isNamed(address) || original.map { isNamed($0) && policy.forwards($0, to: address) } == true
                return isListed && !policy.isArchive(address)
            }
            answer.messages = await services.queue.list(filter, limit: 0).matched
        }
        guard reach == .cluster else { return answer }
        let peers = await services.gatherFromPeers(Endpoints.suppressedMail.query(query), timeout: PeerTimeout.listing)
        answer.messages += peers.responses.reduce(0) { $0 + $1.answer.messages }
        answer.silent = peers.silent
        return answer
    }

    package func remove(_ asked: SuppressionsRequest) async throws(ServiceError) -> SuppressionsChangeAnswer {
        try Self.checkCount(asked.suppressions.count)
        try await services.requireStoreCaughtUp()
        let source = services.suppressions
        let wanted = Set(asked.suppressions.flatMap { Suppression.keys($0.address) })
        let domains = Set(asked.suppressions.map { Self.domainEntry(for: $0.address) }).flatMap(Suppression.keys)
        let known = Set(try await source.find(wanted.union(domains), at: services.state.time()).map(\.key))
        var change = SuppressionsChangeAnswer(
            dryRun: asked.dryRun == true || EnsureMode.isDryRunRequested, added: 0, changed: 0, removed: 0, refused: [])
        var keys: Set<String> = []
        for (index, entry) in asked.suppressions.enumerated() {
            let found = Suppression.keys(entry.address).filter(known.contains)
            if !found.isEmpty {
                keys.formUnion(found)
            } else if !EnsureMode.isRequested {
                let domain = Self.domainEntry(for: entry.address)
                let text =
                    Suppression.keys(domain).contains(where: known.contains)
                    ? "its whole domain is suppressed, without exceptions; remove the entry \(domain)"
                    : "not on the suppression list"
                change.refused.append(.init(index: index, address: entry.address, text: text))
            }
        }
        change.removed = keys.count
        if !keys.isEmpty { EnsureMode.markChangedIfDryRun() }
        guard !change.dryRun, !keys.isEmpty else { return change }
        let writes = keys.sorted().map { RecordWrite(key: $0, value: nil) }
        try await auditAndRequireMajority(
            source.write(writes, by: caller.name),
            as: .init(listing: Self.addresses(of: writes)))
        return change
    }

    private static func domainEntry(for address: String) -> String {
        address.split(atLast: "@").map { "@" + $0.after } ?? address
    }

    private static func addresses(of writes: [RecordWrite]) -> [String] {
        writes.map { String(decoding: $0.key.utf8.dropFirst(Suppression.prefix.utf8.count), as: UTF8.self) }
    }

    private static func checkCount(_ count: Int) throws(ServiceError) {
        guard count > maximumEntriesPerRequest else { return }
        throw ServiceError("at most \(maximumEntriesPerRequest) addresses in one request", .tooLarge)
    }

    private func suppression(
        _ entry: SuppressionsRequest.Entry, _ asked: SuppressionsRequest, until: WallTime?, _ now: WallTime
    ) throws(ServiceError) -> Suppression {
        let text = entry.address
        guard text.contains(bytes: "@") else {
            throw ServiceError("address: \(text) is not a valid address; write a whole domain as @example.net")
        }
        try Parse.rejectWildcardAddress(
            text, remedy: "write a whole domain as @\(text.split(atLast: "@")?.after ?? "")")
        let address =
            text.hasPrefix(bytes: "@")
            ? "@" + (try Parse.domain(String(text.unicodeScalars.dropFirst()), "address"))
            : try Parse.mailbox(text, "address")
        guard canonicalAddress(address).utf8.count <= Suppression.maximumAddressBytes else {
            throw ServiceError("address: longer than \(Suppression.maximumAddressBytes) bytes")
        }
        let own = try Parse.futureTime(entry.until.flatMap { $0.isEmpty ? nil : $0 }, from: now)
        return Suppression(
            address: address, cause: try Self.parseCause(entry.cause ?? "hand"),
            reason: (entry.reason ?? asked.reason ?? "").truncated(toBytes: RequestLimits.maximumReasonBytes),
            by: caller.name, upstream: (entry.upstream ?? "").truncated(toBytes: 100),
            at: entry.at.flatMap { WallTime(rfc3339: $0) } ?? now, until: own ?? until)
    }

    package static func parseCause(_ text: String) throws(ServiceError) -> Suppression.Cause {
        guard let cause = Suppression.Cause(rawValue: text) else {
            let names = Suppression.Cause.allCases.map(\.rawValue).joined(separator: ", ")
            throw ServiceError("cause: expected one of \(names), got \(text)")
        }
        return cause
    }
}

/// The conditions of a listing. All must hold.
package struct SuppressionFilter {
    let now: WallTime
    package var causes: [Suppression.Cause] = []
    package var minimumAges: [Duration] = []
    private var patterns: [SearchPattern] = []
    /// A lower-case substring that every matching address contains, for a lookup in the store's index.
    private(set) var requiredSubstring = ""

    package init(now: WallTime) { self.now = now }

    var isEmpty: Bool { causes.isEmpty && minimumAges.isEmpty && patterns.isEmpty }

    package mutating func addPattern(_ text: String) {
        patterns.append(SearchPattern(address: text))
        // Use the index only for ASCII text: an international domain has several spellings.
        if text.utf8.allSatisfy({ $0 < 0x80 }), spellings(of: text).count == 1 { requiredSubstring = text.lowercased() }
    }

    func matches(_ entry: Suppression) -> Bool {
        causes.allSatisfy { $0 == entry.cause } && minimumAges.allSatisfy { now - entry.at >= $0 }
            && patterns.allSatisfy { $0.matches(entry.address) }
    }
}
