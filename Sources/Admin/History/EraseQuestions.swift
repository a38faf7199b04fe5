internal import Cluster
internal import FoundationEssentials
internal import HTTP
internal import MailHistory
internal import Node
internal import Primitives
internal import Relay
internal import SMTP
internal import SendingAPI

extension AdminAPI {
    func eraseMail(_ request: HTTPRequest) async throws(BadRequest) -> EraseAnswer {
        guard let asked = try? JSONDecoder().decode(EraseRequest.self, from: Data(request.body)) else {
            throw BadRequest("expected JSON such as {\"address\": \"ann@example.net\"}")
        }
        let address = try AdminAPI.mailbox(asked.address, "address")
        var time = await services.state.time()
        var key = try await services.withErasures { $0.currentKey }
        // All nodes record the same entry, or each would take the others' entries for new ones.
        if case .peer = scope {
            time = request.value("at").flatMap { WallTime(rfc3339: $0) } ?? time
            key = request.value("key") ?? key
        }
        var forwarded = request
        forwarded.query = [(name: "at", value: time.rfc3339), (name: "key", value: key)]
        // In parallel, since each node may take seconds to rewrite its files.
        async let responses =
            isLocal(request) ? PeerAnswers() : services.askPeers(forwarded, timeout: PeerTimeout.command)
        var answer = try await eraseHere(address, at: time, key: key)
        var peers = await responses
        for (node, other) in peers.decoded(as: EraseAnswer.self) {
            answer.removed = max(answer.removed, other.removed)
            answer.remains += other.remains
            if other.rewritesFiles != true {
                answer.remains.append("the files of \(node), which runs an older release")
                await eraseOtherSpellings(of: asked, atOlder: node, forwarded, &answer)
            }
        }
        answer.silent += peers.silent
        if case .peer = scope { answer.rewritesFiles = true }
        // The audit log must not keep the erased address. The operator's reason may, so `remains` comes afterwards.
        await audit(.init("an address @\(address.split(atLast: "@")?.after ?? "")", count: answer.removed), request)
        if !isLocal(request) { answer.remains = await remains(of: address) + answer.remains }
        return answer
    }

    /// Released nodes erase only the spelling that they are given.
    private func eraseOtherSpellings(
        of asked: EraseRequest, atOlder node: String, _ forwarded: HTTPRequest, _ answer: inout EraseAnswer
    ) async {
        for spelling in spellings(of: asked.address).dropFirst() {
            var request = forwarded
            request.body = HTTPResponse.json(EraseRequest(spelling, by: asked.by, reason: asked.reason)).body
            guard await services.ask(node, request, timeout: PeerTimeout.command)?.status == 200 else {
                return answer.silent.append(node)
            }
        }
    }

    /// Erases what queries can return. `ErasureSweeper` clears the other files afterwards.
    private func eraseHere(_ address: String, at time: WallTime, key: String) async throws(BadRequest) -> EraseAnswer {
        var answer = EraseAnswer(removed: 0, remains: [], silent: [])
        let node = await services.state.facts().name
        // Files from before the history was disabled count, too.
        answer.removed = try await services.follower?.erase(address, at: time, key: key).intoHistory() ?? 0
        answer.id = services.follower?.erasures.entry(for: address, at: time, key: key).id
        // The sweeper skips newer journals, to which older messages may have been moved from a damaged one.
        await services.sweeper?.relay.compactOwnedJournals()
        do throws(DatabaseError) {
            for spelling in spellings(of: address) { try await services.idempotencyLog.erase(spelling) }
        } catch {
            answer.remains.append("possibly requests.db on \(node), which cannot be updated: \(error)")
        }
        do throws(BadRequest) {
            try await services.store().map(ListStore.init)?.erase(address)
        } catch {
            answer.remains.append("possibly lists on \(node), which cannot be updated: \(error.text)")
        }
        do throws(DatabaseError) {
            let names = try await services.sweeper?.relay.damagedFiles() ?? []
            answer.remains += names.map { "possibly \($0) on \(node), until you delete it" }
        } catch {
            answer.remains.append("possibly damaged files on \(node), which could not be listed: \(error)")
        }
        return answer
    }

    /// Nodes of an older release are left out: `remains` has named them.
    func erasureProgress(_ request: HTTPRequest) async throws(BadRequest) -> ErasureAnswer {
        let id = request.parameter
        guard let progress = try await services.withErasures({ $0.progress(of: id) }) else {
            throw BadRequest("\(id) is not the id of an erasure, as POST mail/erase returns it")
        }
        if progress == .unknown { services.replicator?.wake() }
        let reason: String? =
            switch progress {
            case .unknown: "has not received the erasure yet"
            case .pending: services.follower?.failure.map { "failed: \($0)" } ?? "rewriting the message history"
            case .unswept: services.sweeper?.currentActivity
            case .complete: nil
            }
        let me = await services.state.facts().name
        var waiting = reason.map { [ErasureAnswer.Node(node: me, reason: $0)] } ?? []
        if !isLocal(request) {
            var peers = await services.askPeers(request, timeout: PeerTimeout.listing)
            waiting += peers.decoded(as: ErasureAnswer.self).flatMap(\.answer.waitingFor)
            waiting += peers.silent.map { ErasureAnswer.Node(node: $0, reason: "not responding") }
        }
        return ErasureAnswer(waitingFor: waiting.sorted { $0.node < $1.node })
    }

    /// The places in the cluster that erasure leaves alone. One that cannot be checked is listed as such.
    private func remains(of address: String) async -> [String] {
        var remains: [String] = []
        for spelling in spellings(of: address) {
            for place in await places(naming: spelling) where !remains.contains(place) { remains.append(place) }
        }
        if await !services.state.status().versions.mayWrite(2) {
            remains.append(
                "finished messages in journals that are still in use; to drop them: baton cluster finalize 2")
        }
        return remains + ["the log, wherever it is stored"]
    }

    private func places(naming address: String) async -> [String] {
        var remains: [String] = []
        let quoted = address.shellQuoted
        func look(in place: String, _ find: () async throws(BadRequest) -> String?) async -> [String] {
            do throws(BadRequest) { return try await find().map { [$0] } ?? [] } catch {
                return error.status == 404 ? [] : ["possibly \(place), which could not be checked: \(error.text)"]
            }
        }
        let queued = [
            ("to", address, "", "queued messages to this address"),
            ("from", address, "", "queued messages from this address"),
            ("to", address, "cancelled", "cancelled messages to this address, while they can be restored"),
            ("from", address, "cancelled", "cancelled messages from this address, while they can be restored"),
            ("from", "<>", "", "queued bounces, which may quote this address"),
        ]
        for (name, value, state, what) in queued {
            remains += await look(in: "the queue") { () throws(BadRequest) in
                let filter = [(name: name, value: value), (name: "state", value: state)].filter { !$0.value.isEmpty }
                let query = filter + [(name: "limit", value: "1")]
                let count = try await list(HTTPRequest(method: "GET", path: "/api/v1/queue", query: query)).matched
                let options = filter.map { "--\($0.name) \($0.value.shellQuoted)" }.joined(separator: " ")
                return count == 0 ? nil : "\(count) \(what): baton queue list \(options)"
            }
        }
        remains += await look(in: "the suppression list") { () throws(BadRequest) in
            // An entry for the whole domain does not name the person.
            guard try await asciiSpelling(of: suppression(address).address) == asciiSpelling(of: address) else {
                return nil
            }
            return "a suppression list entry: baton suppressions remove \(quoted)"
        }
        remains += await look(in: "store/store.db") { () throws(BadRequest) in
            try await SuppressionSource(services).hasEnded(Suppression.key(address), at: services.state.time())
                ? "the address of a removed or expired suppression in store/store.db, which keeps it from returning"
                : nil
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
        return remains
    }
}
