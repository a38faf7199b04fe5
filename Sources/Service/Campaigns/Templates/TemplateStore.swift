internal import Node
package import NodeServices
internal import Primitives
internal import SQLiteDatabase
package import Store
internal import Synchronization
package import Templates

/// The templates in the replicated store (`store.md`, 'Templates').
package struct TemplateStore: Sendable {
    package struct Entry: Sendable {
        /// The store key of both the version entry and the content entry.
        let storeKey: String
        let version: TemplateVersion
    }

    static let versionsCollection = "templates"
    private static let contentsCollection = "template-contents"
    private static let aliasesCollection = "template-ids"
    /// A store key contains this number minus the version, so that the newest version sorts first.
    private static let maximumVersionNumber = 999_999_999

    /// The contents that were used lately, by their store key. A version's content never changes.
    private static let contentCache = Mutex<[String: TemplateContent]>([:])
    private static let maximumCachedContents = 32
    /// Caches decoded versions by store key, because a lookup by tag or number reads all versions of a template.
    private static let decodedVersions = Mutex<[String: TemplateVersion]>([:])
    private static let maximumCachedVersions = 4096

    let store: Store

    package init(store: Store) { self.store = store }

    /// A number that grows whenever a template changes on this node.
    package var revision: Int {
        store.revision(of: [Self.versionsCollection, Self.contentsCollection, Self.aliasesCollection])
    }

    /// The prefix of store keys. "all keys" marks shared templates; it cannot clash, because API key names have no spaces.
    private static func keyPrefix(_ owner: String?, _ name: String = "") -> String {
        "\(owner ?? "all keys")\t" + (name.isEmpty ? "" : name + "\t")
    }

    /// All versions, sorted by owner and name, and then newest first.
    func all() async throws(ServiceError) -> [Entry] { try await entries(prefix: "") }

    package func all(of owner: String?) async throws(ServiceError) -> [Entry] {
        try await entries(prefix: TemplateStore.keyPrefix(owner))
    }

    /// The number of template versions of all owners, and the size of the store's file in bytes. It reads no entries.
    func totalUsage(at now: WallTime) async throws(ServiceError) -> (count: Int, bytes: Int) {
        try await store.query { file throws(DatabaseError) in
            (try file.counts(at: now)[TemplateStore.versionsCollection] ?? 0, Int(clamping: try file.size()))
        }
    }

    /// The number of template versions that the owner has stored, and their total size in bytes as JSON.
    func usage(of owner: String?) async throws(ServiceError) -> (count: Int, bytes: Int) {
        let prefix = TemplateStore.keyPrefix(owner)
        // The owner's store keys begin with "OWNER\t", so they all sort before "OWNER\n".
        let end = String(prefix.unicodeScalars.dropLast()) + "\n"
        return try await store.query { file throws(DatabaseError) in
            try file.usage(in: TemplateStore.contentsCollection, after: prefix, before: end)
        }
    }

    /// The versions of the owner's template with this name or ID, newest first.
    package func versions(of name: String, owner: String?, limit: Int = .max) async throws(ServiceError) -> [Entry] {
        guard TemplateStore.isValidName(name) else { return [] }
        let named = try await entries(prefix: TemplateStore.keyPrefix(owner, name), limit: limit)
        guard named.isEmpty,
            let target = try await store.bytes(
                TemplateStore.keyPrefix(owner, name), in: TemplateStore.aliasesCollection)
        else {
            return named
        }
        let found = try await entries(
            prefix: TemplateStore.keyPrefix(owner, String(decoding: target, as: UTF8.self)), limit: limit)
        // Check that the template still has this ID, because stale entries stay in the ID index.
        return found.first?.version.ids.contains(name) == true ? found : []
    }

    /// Resolves a template name for an API key: the key's own template, or else the shared one.
    ///
    /// - Parameter version: A tag or a number; nil for the newest.
    func find(_ name: String, version: String?, for key: String?) async throws(ServiceError) -> Entry? {
        for owner in key == nil ? [nil] : [key, nil] {
            let entries = try await versions(of: name, owner: owner, limit: version == nil ? 1 : .max)
            guard !entries.isEmpty else { continue }
            guard let version else { return entries[0] }
            return entries.first { $0.version.tag == version }
                ?? entries.first { String($0.version.version) == version }
        }
        return nil
    }

    package func content(of name: String, version: String?, for key: String?) async throws(ServiceError)
        -> TemplateContent?
    {
        guard let entry = try await find(name, version: version, for: key) else { return nil }
        if let known = TemplateStore.contentCache.withLock({ $0[entry.storeKey] }) { return known }
        let content = try await content(of: entry)
        TemplateStore.contentCache.withLock { cache in
            if cache.count >= TemplateStore.maximumCachedContents, let key = cache.keys.randomElement() {
                cache[key] = nil
            }
            cache[entry.storeKey] = content
        }
        return content
    }

    func content(of entry: Entry) async throws(ServiceError) -> TemplateContent {
        guard let content: TemplateContent = try await store.value(entry.storeKey, in: TemplateStore.contentsCollection)
        else {
            throw ServiceError(
                "the template \(entry.version.name) has not reached this node yet; try again", .unavailable)
        }
        return content
    }

    /// The next version number. Removed versions count too, so that no number is reused.
    func nextVersion(of name: String, owner: String?) async throws(ServiceError) -> Int {
        let prefix = TemplateStore.keyPrefix(owner, name)
        let first = try await store.query { file throws(DatabaseError) in
            try file.keys(in: TemplateStore.versionsCollection, after: prefix, limit: 1)
        }
        let position = first.first?.removing(prefix: prefix)?.split(atFirst: " ").flatMap {
            UInt32($0.before).map(Int.init)
        }
        return position.map { TemplateStore.maximumVersionNumber - $0 + 1 } ?? 1
    }

    func add(_ version: TemplateVersion, _ content: TemplateContent, deleting old: [Entry]) async throws(ServiceError)
        -> RecordOutcome
    {
        // Two nodes may give the same number to different versions, so a random suffix keeps their keys distinct.
        let key =
            TemplateStore.keyPrefix(version.key, version.name)
            + "\(TemplateStore.maximumVersionNumber - version.version) "
            + String(UInt32.random(in: 0 ... .max), radix: 16)
        let ids = version.ids.map {
            StoreEntry(
                collection: TemplateStore.aliasesCollection, key: TemplateStore.keyPrefix(version.key, $0),
                value: Array(version.name.utf8))
        }
        // Write the content first, so that it is replicated before the version entry that refers to it.
        let entries = try [
            StoreEntry(key, in: TemplateStore.contentsCollection, json: content),
            StoreEntry(key, in: TemplateStore.versionsCollection, json: version),
        ]
        guard entries[0].value.count <= StoreEntry.maximumValueSize else {
            throw ServiceError("the template takes more than \(StoreEntry.maximumValueSize) bytes as JSON; shorten it")
        }
        return try await store.save(entries + ids + TemplateStore.removals(old))
    }

    func remove(_ entries: [Entry]) async throws(ServiceError) -> RecordOutcome {
        try await store.save(TemplateStore.removals(entries))
    }

    static func isValidName(_ text: String) -> Bool {
        (1...128).contains(text.utf8.count) && !text.unicodeScalars.contains { $0.isTerminalControl || $0 == "/" }
    }

    private static func removals(_ entries: [Entry]) -> [StoreEntry] {
        entries.flatMap { entry in
            [versionsCollection, contentsCollection].map { StoreEntry(removing: entry.storeKey, in: $0) }
        }
    }

    private func entries(prefix: String, limit: Int = .max) async throws(ServiceError) -> [Entry] {
        try await store.entries(in: TemplateStore.versionsCollection, prefix: prefix, limit: limit).map {
            entry throws(ServiceError) in
            if let known = TemplateStore.decodedVersions.withLock({ $0[entry.key] }) {
                return Entry(storeKey: entry.key, version: known)
            }
            let version: TemplateVersion = try entry.decoded()
            // Validate the size, because a restored backup can contain arbitrary numbers.
            guard UInt32(exactly: version.bytes) != nil else {
                throw ServiceError("the stored size of the template \(version.name) is out of range", .failed)
            }
            TemplateStore.decodedVersions.withLock { cache in
                if cache.count >= TemplateStore.maximumCachedVersions { cache.removeAll() }
                cache[entry.key] = version
            }
            return Entry(storeKey: entry.key, version: version)
        }
    }
}

extension [TemplateStore.Entry] {
    /// The newest version of each template, from a list that is sorted as the store returns it.
    package var newestVersions: [TemplateVersion] {
        var newest: [TemplateVersion] = []
        for entry in self where entry.version.name != newest.last?.name || entry.version.key != newest.last?.key {
            newest.append(entry.version)
        }
        return newest
    }
}
