internal import Cluster
internal import FoundationEssentials
internal import HTTP
internal import Node
internal import Primitives
internal import SMTP

/// The suppression list: every node has all of it, so nobody else is asked.
extension AdminAPI {
    /// In one request; the records are written at once, all or none.
    static let maximumSuppressions = 10_000
    /// With `count=false`, a page ends after this many steps of a scan, so that it arrives in time however few entries match.
    private static let scansPerPage = 100

    func suppressions(_ request: HTTPRequest) async throws(BadRequest) -> SuppressionsAnswer {
        let now = await services.state.time()
        var filter = SuppressionFilter(now: now)
        var (after, isCounted) = ("", true)
        for (name, value) in request.query {
            switch name {
            case "match": filter.match(value)
            case "cause": filter.causes.append(try AdminAPI.cause(value))
            case "olderThan":
                guard let age = Duration(text: value) else {
                    throw BadRequest("olderThan: expected a duration such as 60d, got \(value)")
                }
                filter.ages.append(age)
            case "after": after = value.lowercased()
            case "count":
                guard let flag = Bool(value) else { throw BadRequest("count: expected true or false, got \(value)") }
                isCounted = flag
            case "limit", "scope": break
            default: throw BadRequest("unknown parameter \(name)")
            }
        }
        let (source, limit) = (await SuppressionSource(services), try limit(request, otherwise: 100))
        // Counting the matches of a filter takes a scan of the whole list.
        let scansAll = isCounted && !filter.isEmpty
        var answer = SuppressionsAnswer(matched: 0, suppressions: [], next: nil)
        var cursor: String? = scansAll ? "" : after
        var isPast = !scansAll || after.isEmpty
        var steps = 0
        while let start = cursor, scansAll || answer.next == nil {
            if !isCounted, steps == AdminAPI.scansPerPage {
                answer.next = start
                break
            }
            steps += 1
            let found = try await source.scan(after: start, containing: filter.part, at: now)
            cursor = found.next
            for record in found.records where scansAll || answer.next == nil {
                guard let entry = Suppression(record), filter.matches(entry) else { continue }
                answer.matched += 1
                isPast = isPast || (Suppression.prefix + after).utf8.lexicographicallyPrecedes(record.key.utf8)
                guard isPast, answer.next == nil else { continue }
                if answer.suppressions.count < limit {
                    answer.suppressions.append(SuppressionAnswer(entry))
                } else {
                    answer.next = answer.suppressions.last?.address.lowercased()
                }
            }
        }
        if !scansAll { answer.matched = isCounted ? try await source.count(at: now) : answer.suppressions.count }
        return answer
    }

    /// Whether mail to this address is suppressed, by itself or by its domain.
    func suppression(_ address: String) async throws(BadRequest) -> SuppressionAnswer {
        let domain = address.split(atLast: "@").map { "@" + $0.after } ?? address
        let found = try await SuppressionSource(services)
            .find([Suppression.key(address), Suppression.key(domain)], at: services.state.time())
        guard let entry = found.max(by: { $0.key.count < $1.key.count }).flatMap({ Suppression($0) }) else {
            throw BadRequest("\(address) is not on the suppression list", status: 404)
        }
        return SuppressionAnswer(entry)
    }

    func addSuppressions(_ request: HTTPRequest) async throws(BadRequest) -> SuppressionsChange {
        let asked = try AdminAPI.list(request)
        let now = await services.state.time()
        let end = try AdminAPI.end(asked.until, from: now)
        var change = SuppressionsChange(dryRun: asked.dryRun ?? false, added: 0, changed: 0, removed: 0, refused: [])
        var writes: [String: RecordWrite] = [:]
        for (index, entry) in asked.suppressions.enumerated() {
            do throws(BadRequest) {
                let write = try AdminAPI.suppression(entry, asked, until: end, now).write
                writes[write.key] = write
            } catch {
                change.refused.append(.init(index: index, address: entry.address, text: error.text))
            }
        }
        let source = await SuppressionSource(services)
        change.changed = try await source.find(Set(writes.keys), at: now).count
        change.added = writes.count - change.changed
        guard !change.dryRun, !writes.isEmpty else { return change }
        let sorted = writes.values.sorted { $0.key < $1.key }
        try await confirm(
            source.write(sorted, by: request.person(asked.by)),
            as: .init(listing: AdminAPI.addresses(of: sorted)), request)
        return change
    }

    func removeSuppressions(_ request: HTTPRequest) async throws(BadRequest) -> SuppressionsChange {
        let asked = try AdminAPI.list(request)
        let source = await SuppressionSource(services)
        let wanted = Set(asked.suppressions.map { Suppression.key($0.address) })
        let known = Set(try await source.find(wanted, at: services.state.time()).map(\.key))
        var change = SuppressionsChange(dryRun: asked.dryRun ?? false, added: 0, changed: 0, removed: 0, refused: [])
        var keys: Set<String> = []
        for (index, entry) in asked.suppressions.enumerated() {
            let key = Suppression.key(entry.address)
            if known.contains(key) {
                keys.insert(key)
            } else {
                change.refused.append(.init(index: index, address: entry.address, text: "not on the suppression list"))
            }
        }
        change.removed = keys.count
        guard !change.dryRun, !keys.isEmpty else { return change }
        let writes = keys.sorted().map { RecordWrite(key: $0, value: nil) }
        try await confirm(
            source.write(writes, by: request.person(asked.by)),
            as: .init(listing: AdminAPI.addresses(of: writes)), request)
        return change
    }

    private static func addresses(of writes: [RecordWrite]) -> [String] {
        writes.map { String(decoding: $0.key.utf8.dropFirst(Suppression.prefix.utf8.count), as: UTF8.self) }
    }

    private static func list(_ request: HTTPRequest) throws(BadRequest) -> SuppressionsRequest {
        guard var asked = try? JSONDecoder().decode(SuppressionsRequest.self, from: Data(request.body)) else {
            throw BadRequest(
                "expected JSON such as {\"suppressions\": [{\"address\": \"ann@example.net\", \"reason\": \"unsubscribed\"}]}"
            )
        }
        guard asked.suppressions.count <= maximumSuppressions else {
            throw BadRequest("at most \(maximumSuppressions) addresses in one request", status: 413)
        }
        asked.by = request.person(asked.by)
        return asked
    }

    private static func suppression(
        _ entry: SuppressionsRequest.Entry, _ asked: SuppressionsRequest, until: WallTime?, _ now: WallTime
    ) throws(BadRequest) -> Suppression {
        let text = entry.address
        guard text.contains(bytes: "@") else {
            throw BadRequest("address: \(text) is not a valid address; write a whole domain as @example.net")
        }
        let address =
            text.hasPrefix(bytes: "@")
            ? "@" + (try domain(String(text.unicodeScalars.dropFirst()), "address")) : try mailbox(text, "address")
        guard address.utf8.count <= Suppression.maximumAddress else {
            throw BadRequest("address: longer than \(Suppression.maximumAddress) bytes")
        }
        let own = try end(entry.until.flatMap { $0.isEmpty ? nil : $0 }, from: now)
        return Suppression(
            address: address, cause: try cause(entry.cause ?? "hand"), reason: entry.reason ?? asked.reason ?? "",
            by: asked.by ?? "admin", upstream: String((entry.upstream ?? "").prefix(100)),
            at: entry.at.flatMap { WallTime(rfc3339: $0) } ?? now, until: own ?? until)
    }

    private static func cause(_ text: String) throws(BadRequest) -> Suppression.Cause {
        guard let cause = Suppression.Cause(rawValue: text) else {
            let names = Suppression.Cause.allCases.map(\.rawValue).joined(separator: ", ")
            throw BadRequest("cause: expected one of \(names), got \(text)")
        }
        return cause
    }
}

/// The conditions of a listing. All must hold.
private struct SuppressionFilter {
    let now: WallTime
    var causes: [Suppression.Cause] = []
    var ages: [Duration] = []
    private var patterns: [SearchPattern] = []
    /// A part of every matching address, in lower case, which the store finds in its index.
    private(set) var part = ""

    init(now: WallTime) { self.now = now }

    var isEmpty: Bool { causes.isEmpty && ages.isEmpty && patterns.isEmpty }

    mutating func match(_ text: String) {
        patterns.append(SearchPattern(address: text))
        // An international domain also matches in its ASCII form.
        if text.utf8.allSatisfy({ $0 < 0x80 }) { part = text.lowercased() }
    }

    func matches(_ entry: Suppression) -> Bool {
        causes.allSatisfy { $0 == entry.cause } && ages.allSatisfy { now - entry.at >= $0 }
            && patterns.allSatisfy { $0.matches(entry.address) }
    }
}
