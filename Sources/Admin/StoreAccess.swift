internal import EventLoop
internal import FoundationEssentials
internal import HTTP
internal import Primitives
internal import Relay
internal import SQLiteDatabase
internal import Store

/// The replicated store as routes use it: with JSON values, and with failures as error responses.
extension Store {
    func query<Value: Sendable>(_ body: @escaping @Sendable (StoreFile) throws(DatabaseError) -> Value)
        async throws(BadRequest) -> Value
    {
        try await read(body).fromStore()
    }

    /// Nil if there is no entry, or it was removed.
    func bytes(_ key: String, in collection: String) async throws(BadRequest) -> [UInt8]? {
        let entry = try await query { file throws(DatabaseError) in try file.entry(key, in: collection) }
        return entry.flatMap { $0.value.isEmpty ? nil : $0.value }
    }

    func value<Value: Decodable>(_ key: String, in collection: String) async throws(BadRequest) -> Value? {
        try await bytes(key, in: collection).map { bytes throws(BadRequest) in
            try StoreEntry(collection: collection, key: key, value: bytes).decoded()
        }
    }

    /// The visible entries whose keys have this prefix, in order. There may be more than `limit`.
    func entries(in collection: String, prefix: String, limit: Int = .max) async throws(BadRequest) -> [StoreEntry] {
        var (entries, next) = ([StoreEntry](), prefix as String?)
        while let after = next, after.hasPrefix(bytes: prefix), entries.count < limit {
            let page = try await query { file throws(DatabaseError) in
                try file.scan(collection, after: after, limit: min(limit, 200), at: Clock.wall())
            }
            entries += page.entries.filter { $0.key.hasPrefix(bytes: prefix) }
            next = page.next
        }
        return entries
    }

    /// `done` means that a majority has these entries, and all earlier changes of this node.
    func save(_ entries: [StoreEntry]) async throws(BadRequest) -> RecordOutcome {
        try await write(entries, within: .seconds(10)).fromStore() ? .done : .unanswered
    }

    /// Writes what `decide` returns to this node's file. Nothing changes between its reads and the write.
    func change<Value: Sendable>(
        _ decide: @escaping @Sendable (StoreFile) throws(DatabaseError) -> ([StoreEntry], Value)
    ) async throws(BadRequest) -> Value {
        try await withCheckedContinuation { continuation in update(decide) { continuation.resume(returning: $0) } }
            .fromStore()
    }
}

extension StoreEntry {
    init(_ key: String, in collection: String, json value: some Encodable) throws(BadRequest) {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .withoutEscapingSlashes
        do { self.init(collection: collection, key: key, value: Array(try encoder.encode(value))) } catch {
            throw BadRequest("\(error)", status: 500)
        }
    }

    init(removing key: String, in collection: String) { self.init(collection: collection, key: key, value: []) }

    func decoded<Value: Decodable>() throws(BadRequest) -> Value {
        do { return try JSONDecoder().decode(Value.self, from: Data(value)) } catch {
            throw BadRequest("this version of Baton cannot read \(key) in \(collection): \(error)", status: 500)
        }
    }
}

extension NodeServices {
    /// - Parameter feature: In the plural, for the error.
    func requireStore(for feature: String) async throws(BadRequest) -> Store {
        guard let store = await store() else {
            throw BadRequest("\(feature) need cluster version 2: baton cluster finalize 2", status: 409)
        }
        return store
    }

    /// Waits until this node has the changes that its peers have announced.
    func waitForStore() async throws(BadRequest) {
        let deadline = Clock.instant() + .seconds(10)
        while await !isStoreCurrent() {
            guard Clock.instant() < deadline, (try? await Task.sleep(for: .milliseconds(20))) != nil else {
                throw BadRequest(
                    "this node cannot catch up with a majority of the nodes; try again, or see baton status",
                    status: 503)
            }
        }
    }
}
