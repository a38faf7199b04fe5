internal import Cluster
internal import FoundationEssentials
internal import HTTP
internal import MailHistory
internal import Node
internal import Primitives
internal import Relay
internal import SendingAPI

extension AdminAPI {
    func eraseMail(_ request: HTTPRequest) async throws(BadRequest) -> EraseAnswer {
        guard let asked = try? JSONDecoder().decode(EraseRequest.self, from: Data(request.body)) else {
            throw BadRequest("expected JSON such as {\"address\": \"ann@example.net\"}")
        }
        let address = try AdminAPI.mailbox(asked.address, "address")
        var time = await services.state.time()
        // All nodes record the same time, or each would take the others' records for news.
        if case .peer = scope, let given = request.value("at").flatMap({ WallTime(rfc3339: $0) }) { time = given }
        var forwarded = request
        forwarded.query = [(name: "at", value: time.rfc3339)]
        // In parallel, since each node may take seconds to rewrite its files.
        async let responses =
            isLocal(request) ? PeerAnswers() : services.askPeers(forwarded, timeout: PeerTimeout.command)
        var answer = try await eraseHere(address, at: time)
        var peers = await responses
        for (node, other) in peers.decoded(as: EraseAnswer.self) {
            answer.removed = max(answer.removed, other.removed)
            answer.remains += other.remains
            if other.rewritesFiles != true {
                answer.remains.append("requests.db and the search index on \(node), which runs an older release")
            }
        }
        answer.silent = peers.silent
        if case .peer = scope { answer.rewritesFiles = true }
        if !isLocal(request) { answer.remains = await remains(of: address) + answer.remains }
        // The audit log must not keep the erased address.
        await audit(.init("an address @\(address.split(atLast: "@")?.after ?? "")", count: answer.removed), request)
        return answer
    }

    private func eraseHere(_ address: String, at time: WallTime) async throws(BadRequest) -> EraseAnswer {
        var answer = EraseAnswer(removed: 0, remains: [], silent: [])
        let node = await services.state.facts().name
        await services.compactJournals()
        // Files from before the history was disabled count, too.
        if let erasure = try await services.follower?.erase(address, at: time).intoHistory() {
            answer.removed = erasure.rows
            if erasure.unscrubbedFiles > 0 {
                answer.remains.append(
                    "unused space in \(erasure.unscrubbedFiles) history files on \(node), until it has rewritten them")
            }
        }
        if let error = await services.idempotencyLog.erase(address) {
            answer.remains.append("possibly requests.db on \(node), which cannot be updated: \(error)")
        }
        return answer
    }

    /// The places in the cluster that erasure leaves alone. One that cannot be checked is listed as such.
    private func remains(of address: String) async -> [String] {
        var remains: [String] = []
        let quoted = address.shellQuoted
        func look(in place: String, _ find: () async throws(BadRequest) -> String?) async -> [String] {
            do throws(BadRequest) { return try await find().map { [$0] } ?? [] } catch {
                return error.status == 404 ? [] : ["possibly \(place), which could not be checked: \(error.text)"]
            }
        }
        for (name, command) in [("to", "baton queue list --to"), ("from", "baton queue list --from")] {
            remains += await look(in: "the queue") { () throws(BadRequest) in
                let query = [(name: name, value: address), (name: "limit", value: "1")]
                let count = try await list(HTTPRequest(method: "GET", path: "/api/v1/queue", query: query)).matched
                return count == 0
                    ? nil : "\(count) queued messages \(name) this address: \(command) \(quoted)"
            }
        }
        remains += await look(in: "the suppression list") { () throws(BadRequest) in
            // An entry for the whole domain does not name the person.
            guard try await suppression(address).address.lowercased() == address.lowercased() else { return nil }
            return "a suppression list entry: baton suppressions remove \(quoted)"
        }
        if await services.state.status().rules.contains(where: {
            RuleAnswer($0).value.lowercased() == address.lowercased()
        }) {
            remains.append("a rule for future mail: baton queue suspend --list")
        }
        remains += await look(in: "the audit log") { () throws(BadRequest) in
            let query = [(name: "text", value: address), (name: "limit", value: "\(AdminAPI.maximumListed)")]
            let count = try await auditEntries(HTTPRequest(method: "GET", path: "/api/v1/audit", query: query)).entries
                .count
            return count == 0 ? nil : "\(count) audit entries, kept for 400 days: baton audit \(quoted)"
        }
        let isCompacting = await services.state.status().versions.mayWrite(2)
        return remains + [
            isCompacting
                ? "finished messages in journals, until the compaction that has now started ends"
                : "finished messages in journals that are still in use; to drop them: baton cluster finalize 2",
            "the records that baton trace reads (no message content), kept for at most 7 days, or 14 for upstreams' feedback",
            "the log, wherever it is stored",
        ]
    }
}
