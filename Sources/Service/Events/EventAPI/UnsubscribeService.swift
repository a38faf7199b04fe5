internal import Configuration
internal import Node
package import NodeServices
package import Primitives
internal import SMTP
internal import SQLiteDatabase
internal import Suppressions

/// `GET /api/v1/unsubscribes`, sorted by user, list and address.
package struct UnsubscribesAnswer: Codable, Hashable, Sendable {
    package struct Entry: Codable, Hashable, Sendable {
        enum CodingKeys: CodingKey { case address, user, list, at, origin }

        package var address: String
        /// Empty for clients that do not log in.
        package var user: String
        package var list: String
        /// In a request, nil means now.
        package var at: String?
        /// An `OptOut.Origin`. In a request, nil means `operator`.
        package var origin: String?

        package init(address: String, user: String, list: String, at: String? = nil, origin: String? = nil) {
            (self.address, self.user, self.list, self.at, self.origin) = (address, user, list, at, origin)
        }
    }

    package var unsubscribes: [Entry]
    /// The `after` of the next page; nil on the last one.
    package var next: String?
}

/// `POST /api/v1/unsubscribes` and `unsubscribes/remove`
package struct UnsubscribesRequest: Codable, Hashable, Sendable {
    package static let maximumEntries = 5000

    package var unsubscribes: [UnsubscribesAnswer.Entry]
    package var dryRun: Bool?
    package var by: String?

    package init(_ entries: [UnsubscribesAnswer.Entry], dryRun: Bool, by: String?) {
        (unsubscribes, self.dryRun, self.by) = (entries, dryRun, by)
    }
}

package struct UnsubscribesChangeAnswer: Codable, Hashable, Sendable {
    package struct RefusedEntry: Codable, Hashable, Sendable {
        package var index: Int
        package var text: String
    }

    package var changed = 0
    /// The number of entries that were already in the requested state.
    package var unchanged = 0
    package var refused: [RefusedEntry] = []
}

/// Manages the addresses that have unsubscribed from lists, and the secret key that protects unsubscribe links.
package struct UnsubscribeService: Service {
    package let services: NodeServices
    package let caller: Caller

    package init(_ services: NodeServices, for caller: Caller) { (self.services, self.caller) = (services, caller) }

    package func page(user: String?, list: String? = nil, match: String = "", after: String?, limit: Int)
        async throws(ServiceError) -> UnsubscribesAnswer
    {
        var answer = UnsubscribesAnswer(unsubscribes: [])
        let part = canonicalAddress(match)
        // Part of an international domain is not part of its punycode, which the store has.
        let storedPart = part.hasNonASCII ? "" : part
        let prefix = user.map { "\($0)\t" + (list.map { "\($0)\t" } ?? "") } ?? ""
        answer.next = after ?? prefix
        // Each step examines a bounded number of entries, so a sparse filter may give a short page.
        for _ in 0..<20 {
            guard let after = answer.next, answer.unsubscribes.count < limit else { break }
            let page = try await services.withEventServices {
                [count = answer.unsubscribes.count] events throws(DatabaseError) in
                try await events.unsubscriptions.scan(after: after, containing: storedPart, limit: limit - count)
            }
            for (entry, optOut) in page.entries
            where entry.user == user ?? entry.user && entry.list == list ?? entry.list
                && (part.isEmpty || spellings(of: entry.address).contains { $0.contains(bytes: part) })
            {
                answer.unsubscribes.append(
                    .init(
                        address: entry.address, user: entry.user, list: entry.list, at: optOut.at.rfc3339,
                        origin: optOut.origin.rawValue))
            }
            answer.next = page.next.flatMap { $0.hasPrefix(bytes: prefix) ? $0 : nil }
        }
        return answer
    }

    package func addOrRemove(_ asked: UnsubscribesRequest, isAdding: Bool) async throws(ServiceError)
        -> UnsubscribesChangeAnswer
    {
        guard asked.unsubscribes.count <= UnsubscribesRequest.maximumEntries else {
            throw ServiceError("unsubscribes: expected at most \(UnsubscribesRequest.maximumEntries) in one request")
        }
        let now = await services.state.time()
        var (change, entries) = (UnsubscribesChangeAnswer(), [Unsubscription: OptOut]())
        for (index, entry) in asked.unsubscribes.enumerated() {
            do throws(ServiceError) {
                if let text = entry.at, entry.time == nil {
                    throw ServiceError("at: expected a time such as 2026-12-01T08:00:00Z, got \(text)")
                }
                guard let origin = OptOut.Origin(rawValue: entry.origin ?? "operator") else {
                    throw ServiceError("origin: \(OptOut.Origin.expectedValuesMessage)")
                }
                if isAdding { try Parse.rejectWildcardAddress(entry.address, remedy: "give each address") }
                let subject = try Unsubscription(entry)
                entries[subject] = OptOut(origin, at: entry.time ?? now).merged(entries[subject])
                if !isAdding, let former = subject.legacyEntry(spelled: entry.address) {
                    entries[former] = entries[subject]
                }
            } catch {
                change.refused.append(.init(index: index, text: error.text))
            }
        }
        let isCurrent = await services.catchUpStore()
        let existing = try await services.withEventServices {
            [all = Array(entries.keys)] events throws(DatabaseError) in
            try await events.unsubscriptions.find(all)
        }
        let all = entries.map { (subject: $0.key, optOut: $0.value.merged(existing[$0.key])) }
        let changed = all.filter { existing[$0.subject] != (isAdding ? $0.optOut : nil) }
        (change.changed, change.unchanged) = (
            changed.count, max(0, asked.unsubscribes.count - change.refused.count - changed.count)
        )
        if !changed.isEmpty { EnsureMode.markChangedIfDryRun() }
        guard asked.dryRun != true, !EnsureMode.isDryRunRequested, !entries.isEmpty else { return change }
        // If the local store may be stale, write all entries, including those that appear unchanged.
        let written = isCurrent ? changed : all
        let outcome = try await services.withEventServices { events throws(DatabaseError) in
            try await events.unsubscriptions.change(
                adding: isAdding ? written : [], removing: isAdding ? [] : written.map(\.subject))
        }
        // The write above waits for a majority even if it is empty, because this may be the retry of a request that timed out.
        if outcome == .done, written.isEmpty { return change }
        try await auditAndRequireMajority(outcome, as: .init(listing: written.map(\.subject.address).sorted()))
        return change
    }

    package func rotateTrackingKey() async throws(ServiceError) -> DoneAnswer {
        let outcome = try await services.withEventServices { events throws(DatabaseError) in
            try await events.trackingKeys.addNewKey().get()
        }
        try await auditAndRequireMajority(outcome, as: .init("the key for tracking links"))
        return DoneAnswer(text: "new mail uses a new key; the links in earlier mail keep working")
    }
}

extension UnsubscribesAnswer.Entry {
    /// Nil unless `at` is Unix time, RFC 3339, or a date with an optional time in UTC.
    package var time: WallTime? {
        guard let text = at?.replacing(bytes: " ", with: "T") else { return nil }
        if let seconds = UInt32(text) { return WallTime(milliseconds: Int64(seconds) * 1000) }
        let withColon = "\(text.dropLast(2)):\(text.suffix(2))"
        return WallTime(partialRFC3339: text) ?? WallTime(rfc3339: withColon)
    }
}

extension Unsubscription {
    fileprivate init(_ entry: UnsubscribesAnswer.Entry) throws(ServiceError) {
        if !entry.user.isEmpty, let problem = UsersFile.problem(of: entry.user) {
            throw ServiceError("user \(entry.user): \(problem)")
        }
        guard (1...100).contains(entry.list.utf8.count), entry.list.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f }) else {
            throw ServiceError("list: expected a name of 1 to 100 bytes without control characters, or *")
        }
        self.init(user: entry.user, list: entry.list, address: try Parse.mailbox(entry.address, "address"))
    }
}
