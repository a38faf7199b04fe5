internal import Campaigns
internal import MailAPI
internal import NodeServices
internal import Primitives
internal import Templates

/// The templates that an API key can use and change.
extension KeyAccount {
    private var store: TemplateStore { TemplateStore(store: services.stores.main) }

    func templates() async throws -> [(name: String, created: WallTime)] {
        let all = try await mappingErrorsToTransient {
            try await store.all(of: nil).newestVersions + store.all(of: key.name).newestVersions
        }
        return Dictionary(all.map { ($0.name, $0.at) }) { _, own in own }.sorted { $0.key < $1.key }.map {
            ($0.key, WallTime(rfc3339: $0.value) ?? WallTime(milliseconds: 0))
        }
    }

    func watchTemplates() async -> TemplateCache.Validity {
        let store = store
        let revision = store.revision
        return { store.revision == revision }
    }

    func template(_ name: String, version: String?) async throws -> TemplateContent? {
        if let content = try await mappingErrorsToTransient({
            try await store.content(of: name, version: version, for: key.name)
        }) {
            return content
        }
        if await services.records.hasConfirmedChanges() { return nil }
        // Otherwise the store may lag, and clients do not retry after "unknown template".
        guard await services.catchUpStore() else {
            throw RequestError(.notNow, "this node is still fetching templates from the others; try again")
        }
        return try await mappingErrorsToTransient { try await store.content(of: name, version: version, for: key.name) }
    }

    func saveTemplate(_ name: String, _ content: TemplateContent, isNew: Bool) async throws {
        try await mappingErrorsToTransient { try await services.requireStoreCaughtUp() }
        let exists = try await mappingErrorsToTransient {
            try await !store.versions(of: name, owner: key.name, limit: 1).isEmpty
        }
        if isNew, exists { throw RequestError(.alreadyExists, "Template \(name) already exists.") }
        if !isNew, !exists {
            throw RequestError(.unknownTemplate, "Template \(name) does not exist, or is shared by the operator.")
        }
        var request = TemplateRequest()
        (request.name, request.key, request.content) = (name, key.name, content)
        do { _ = try await TemplateService(services, for: caller("template add")).add(request) } catch {
            throw RequestError(error)
        }
    }

    func removeTemplate(_ name: String) async throws {
        do { _ = try await TemplateService(services, for: caller("template remove")).remove(name, key: key.name) } catch
        {
            guard error.kind == .notFound else { throw RequestError(error) }
            throw RequestError(.malformed, "Template \(name) is shared by the operator.")
        }
    }
}

extension RequestError {
    fileprivate init(_ error: ServiceError) {
        self.init([.failed, .peerFailed, .unavailable].contains(error.kind) ? .notNow : .malformed, error.text)
    }
}
