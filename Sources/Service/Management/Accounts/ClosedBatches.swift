internal import NodeServices
internal import Primitives
internal import Relay
internal import SQLiteDatabase
internal import Store

/// The SendGrid batches that were cancelled, and accept no more mail. The store's read lease lets every node check its own copy.
struct ClosedBatches: Service {
    private static let collection = "closed-batches"
    private static let lifetime = Duration.days(30)

    let services: NodeServices
    let caller: Caller

    init(_ services: NodeServices, for caller: Caller) { (self.services, self.caller) = (services, caller) }

    func add(_ id: String, of user: String) async throws(ServiceError) {
        let now = await services.state.time()
        // An empty value would be a removal.
        let entry = StoreEntry(
            collection: ClosedBatches.collection, key: ClosedBatches.key(of: id, user: user), value: [1],
            expiry: now + ClosedBatches.lifetime)
        let outcome = try await services.stores.main.save([entry])
        try await auditAndRequireMajority(outcome, as: .init(listing: [id]))
    }

    static func find(among ids: Set<String>, of user: String, in services: NodeServices) async throws(ServiceError)
        -> Set<String>
    {
        let now = await services.state.time()
        let keys = ids.map { ClosedBatches.key(of: $0, user: user) }
        let entries = try await services.stores.main.query { file throws(DatabaseError) in
            try file.entries(keys, in: ClosedBatches.collection)
        }
        let closed = Set(entries.filter { $0.isVisible(at: now) }.map(\.key))
        return ids.filter { closed.contains(ClosedBatches.key(of: $0, user: user)) }
    }

    /// A hash, because an id may be longer than a key of the store.
    private static func key(of id: String, user: String) -> String {
        hexadecimal(SHA256.hash(Array("\(user)\n\(id)".utf8)))
    }
}
