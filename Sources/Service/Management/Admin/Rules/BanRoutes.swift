internal import AdminTypes
internal import Cluster
internal import Node
internal import NodeServices
internal import Primitives

/// The routes for login bans. Every node has all bans, so no peer is queried.
extension AdminAPI {
    func bans() async -> BansAnswer {
        let bans = await services.records.records(prefix: Ban.prefix).compactMap { Ban($0) }
        return BansAnswer(bans: bans.sorted { ($0.at, $0.address) < ($1.at, $1.address) }.map { BansAnswer.Entry($0) })
    }

    func liftBans(_ request: RoutedRequest, _ body: LiftBansRequest) async throws(ServiceError) -> DoneAnswer {
        guard !body.addresses.isEmpty else { throw ServiceError("addresses: expected at least one") }
        let known = Set(await bans().bans.map(\.address))
        let addresses = known.intersection(body.addresses).sorted()
        if let other = body.addresses.first(where: { !known.contains($0) }),
            addresses.isEmpty || !EnsureMode.isRequested
        {
            throw ServiceError("\(other) is not banned", .notFound)
        }
        try EnsureMode.endIfDryRun()
        let writes = addresses.map { RecordWrite(key: Ban.prefix + $0, value: nil) }
        try await auditAndRequireMajority(
            services.records.write(writes), as: .init(listing: addresses), request)
        return DoneAnswer(text: "logins are allowed again from \(body.addresses.joined(separator: ", "))")
    }
}
