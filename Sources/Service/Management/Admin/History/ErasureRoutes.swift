internal import AdminTypes
internal import ClusterHistory
internal import ClusterStatus
internal import HTTP
internal import MailHistory
internal import Node
internal import NodeServices
internal import Primitives
internal import QueueControl
internal import SMTP

/// Erases an address from the message history and the contact lists, and reports which other features still store it.
extension AdminAPI {
    func erase(_ request: RoutedRequest, _ body: EraseRequest) async throws(ServiceError) -> EraseAnswer {
        let forwarded = Query<ErasureParameter>(items: isPeer ? request.query : [])
        let token = Query<ReportParameter>(items: request.query)[.progress]
        let publish = { @Sendable [running = subsystems.runningReports] (fraction: Double?) in
            if let token { running.record(fraction, for: token) }
        }
        defer { publish(nil) }
        publish(0)
        var answer = try await history(request).erase(
            body, at: forwarded.time(.at), key: forwarded[.key], for: caller(request), progress: publish,
            eraseContacts: campaignService(request).erase)
        guard !hasLocalScope(request) else { return answer }
        // Search for the address after erasing, because the reason in the erasure's own audit entry may contain it.
        answer.remains =
            try await remainingLocations(of: Parse.mailbox(body.address, "address"), request) + answer.remains
        return answer
    }

    /// The places in the cluster that still contain the address after erasure, and those that could not be checked.
    private func remainingLocations(of address: String, _ request: RoutedRequest) async -> [String] {
        var remains: [String] = []
        for spelling in spellings(of: address) {
            for place in await storageLocations(naming: spelling, caller(request)) where !remains.contains(place) {
                remains.append(place)
            }
        }
        remains += await currentTroubles(naming: address, request)
        return remains + ["the log, wherever it is stored"]
    }

    /// Problems and upstreams' last replies describe the present, so they keep the address for as long as they last.
    private func currentTroubles(naming address: String, _ request: RoutedRequest) async -> [String] {
        func names(in value: some Encodable) -> Bool {
            let text = String(decoding: HTTPResponse.json(value).body, as: UTF8.self).lowercased()
            return spellings(of: address).contains { text.contains(bytes: $0.lowercased()) }
        }
        let problems = Set(await status(request).problems.filter { names(in: $0) }.map { "\($0.name)" })
        return problems.sorted().map { "the problem \($0) and its alerts, until it ends: baton status" }
            + (names(in: await upstreams(request))
                ? ["an upstream's last replies, until newer ones or a restart: baton upstreams list"] : [])
    }

    private func storageLocations(naming address: String, _ caller: Caller) async -> [String] {
        var remains: [String] = []
        let quoted = address.shellQuoted
        func look(in place: String, _ find: () async throws(ServiceError) -> String?) async -> [String] {
            do throws(ServiceError) { return try await find().map { [$0] } ?? [] } catch {
                return error.kind == .notFound ? [] : ["possibly \(place), which could not be checked: \(error.text)"]
            }
        }
        let queued = [
            ("to", address, "", "queued messages to this address"),
            ("from", address, "", "queued messages from this address"),
            ("to", address, "cancelled", "cancelled messages to this address, while they can be restored"),
            ("from", address, "cancelled", "cancelled messages from this address, while they can be restored"),
            ("from", "<>", "", "queued bounces, which may quote this address"),
        ]
        // A search of the queue finds every spelling.
        for (name, value, state, what) in queued where address == canonicalAddress(address) {
            remains += await look(in: "the queue") { () throws(ServiceError) in
                let filter = [(name: name, value: value), (name: "state", value: state)].filter { !$0.value.isEmpty }
                let selection = try MailFilter(query: Query<QueueParameter>(items: filter))
                let count = try await QueueService(services).list(selection, ids: [], limit: 1).matched
                let options = filter.map { "--\($0.name) \($0.value.shellQuoted)" }.joined(separator: " ")
                return count == 0 ? nil : "\(count) \(what): baton queue list \(options)"
            }
        }
        remains += await look(in: "the suppression list") { () throws(ServiceError) in
            // Ignore a suppression of the whole domain, because that entry does not contain the address.
            let entry = try await SuppressionService(services, for: caller).find(address)
            guard canonicalAddress(entry.address) == canonicalAddress(address) else { return nil }
            return "a suppression list entry: baton suppressions remove \(entry.address.lowercased().shellQuoted)"
        }
        remains += await look(in: "store/store.db") { () throws(ServiceError) in
            try await services.suppressions.hasRemovedOrExpiredEntry(
                Suppression.prefix + address, at: services.state.time())
                ? "the address of a removed or expired suppression in store/store.db, which keeps it from returning"
                : nil
        }
        if await services.state.status().rules.contains(where: {
            RuleAnswer($0).value.lowercased() == address.lowercased()
        }) {
            remains.append("a rule for future mail: baton queue suspend --list")
        }
        remains += await look(in: "the audit log") { () throws(ServiceError) in
            var query = AuditLog.Query()
            query.text = address
            query.limit = RequestLimits.maximumPageSize
            let parameters: Query<AuditParameter> = [.text: address, .limit: "\(query.limit)"]
            let count = try await auditEntries(matching: query, parameters: parameters, reach: .cluster).entries.count
            return count == 0 ? nil : "\(count) audit entries, kept for 400 days: baton audit \(quoted)"
        }
        return remains
    }
}
