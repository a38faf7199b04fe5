internal import ClusterHistory
internal import MailHistory
internal import NodeServices
internal import Primitives

/// Finds the recipients whose mail this cluster has delivered, failed or cancelled, so that a restore does not queue it again.
///
/// The history has an index, so it is asked first. It may be off, behind or damaged, so the journals and traces are read for the rest.
struct FinishedMail {
    let services: NodeServices

    /// The messages without their finished recipients; one that has no others is omitted. Throws unless all nodes respond.
    func removed(from messages: [BackupMessage]) async throws(ServiceError) -> [BackupMessage] {
        let rest = messages.removing(try await addressesInHistory(messages.map(\.id))) { $0.lowercased() }
        return rest.removing(try await addressesInTraces(rest.map(\.id))) { $0 }
    }

    /// The finished addresses of each message, in lower case.
    private func addressesInHistory(_ ids: [String]) async throws(ServiceError) -> [String: Set<String>] {
        guard !ids.isEmpty, let history = services.history else { return [:] }
        let peers = try await askPeers(Endpoints.findMail.query(.ids, ids.joined(separator: ",")))
        let rows = try await history.find(named: ids) + peers.flatMap(\.accepted.mail)
        return Dictionary(grouping: MailSearchAnswer.merged(rows), by: \.id).mapValues { rows in
            // Two recipients that differ only in case have the same address here.
            let open = rows.filter { MailRow.State(name: $0.state)?.isFinal != true }
            return Set(rows.map(\.recipient)).subtracting(open.map(\.recipient))
        }
    }

    private func addressesInTraces(_ ids: [String]) async throws(ServiceError) -> [String: Set<String>] {
        guard !ids.isEmpty else { return [:] }
        let list = ids.joined(separator: ",")
        async let own = services.finishedAddresses(of: list)
        let peers = try await askPeers(BackupSources.finished.endpoint.query(.ids, list))
        return try await peers.reduce(own.get()) { all, found in all.merging(found) { $0.union($1) } }
    }

    private func askPeers<Request: Encodable, Response: Decodable>(_ endpoint: Endpoint<Request, Response>)
        async throws(ServiceError) -> [Response]
    {
        let peers = await services.gatherFromPeers(endpoint, timeout: PeerTimeout.command)
        guard peers.silent.isEmpty else {
            throw ServiceError(
                "cannot check which mail is finished\(PeerAnswers.errorSuffix(silent: peers.silent))", .unavailable)
        }
        return peers.responses.map(\.answer)
    }
}

extension NodeServices {
    /// `GET /api/v1/backup/finished`: the finished addresses of each message, according to this node's journals and traces.
    func finishedAddresses(of list: String) async -> Result<[String: Set<String>], ServiceError> {
        do {
            let ids = try list.split(bytes: ",").map { MessageID(try Parse.id($0, "ids")) }
            let found = try await backup.finishedAddresses(of: Set(ids))
            return .success(Dictionary(uniqueKeysWithValues: found.map { ($0.key.description, $0.value) }))
        } catch {
            return .failure(error as? ServiceError ?? ServiceError("cannot read the traces: \(error)", .unavailable))
        }
    }
}

extension [BackupMessage] {
    /// - Parameter spelling: Gives an address the form that it has in `addresses`.
    fileprivate func removing(_ addresses: [String: Set<String>], spelling: (String) -> String) -> [BackupMessage] {
        compactMap { message in
            var rest = message
            rest.recipients.removeAll { addresses[message.id]?.contains(spelling($0.address)) == true }
            return rest.recipients.isEmpty ? nil : rest
        }
    }
}
