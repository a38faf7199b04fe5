internal import Configuration
internal import FoundationEssentials
internal import HTTP
internal import MailAPI
internal import Platform
internal import Primitives
internal import Submission
internal import Templates

/// Every node has all templates, so no other node is asked.
extension AdminAPI {
    // For each key, and for the shared templates.
    private static let maximumTemplates = 2000
    private static let maximumTemplateBytes = 256 << 20
    private static let maximumVersions = 20
    private static let maximumIDs = 10

    func templates() async throws(BadRequest) -> TemplatesAnswer {
        guard let store = await services.store() else { return TemplatesAnswer(templates: []) }
        return TemplatesAnswer(templates: try await TemplateStore(store: store).all().newest)
    }

    func template(_ request: HTTPRequest) async throws(BadRequest) -> TemplateAnswer {
        let (store, version) = (try await templateStore(), request.value("version"))
        guard let entry = try await store.find(request.parameter, version: version, for: request.value("key")) else {
            throw AdminAPI.noTemplate(
                request.parameter + (version.map { " with the version \($0)" } ?? ""), request.value("key"))
        }
        return TemplateAnswer(
            template: entry.version, content: try await store.content(of: entry),
            versions: try await store.versions(of: entry.version.name, owner: entry.version.key).map(\.version))
    }

    func addTemplate(_ request: HTTPRequest) async throws(BadRequest) -> SavedTemplate {
        let (asked, store) = (try templateRequest(request), try await templateStore())
        let (name, content) = try await validate(asked, store)
        let all = try await store.all(of: asked.key)
        let (old, others) = (all.filter { $0.version.name == name }, all.newest.filter { $0.name != name })
        let ids = asked.ids ?? old.first?.version.ids ?? []
        for other in others {
            guard let taken = ([name] + ids).first(where: { $0 == other.name || other.ids.contains($0) }) else {
                continue
            }
            throw BadRequest(
                "\(taken) already names the template \(other.name); choose another name or ID", status: 409)
        }
        if let newest = old.first, newest.version.ids == ids, newest.version.tag == asked.tag,
            try await store.content(of: newest) == content
        {
            return SavedTemplate(template: newest.version, changed: false, deletedVersions: [])
        }
        let deleted = try AdminAPI.versionsToDelete(from: old, forTag: asked.tag)
        let size = all.reduce(content.size) { $0 + $1.version.bytes } - deleted.reduce(0) { $0 + $1.version.bytes }
        guard others.count < AdminAPI.maximumTemplates, size <= AdminAPI.maximumTemplateBytes else {
            throw BadRequest(
                "the limit of \(AdminAPI.maximumTemplates) templates or \(AdminAPI.maximumTemplateBytes >> 20) MiB for one key is "
                    + "reached; remove a template first", status: 409)
        }
        let version = TemplateVersion(
            name: name, key: asked.key, version: try await store.nextVersion(of: name, owner: asked.key), ids: ids,
            tag: asked.tag, dialect: content.dialect, bytes: content.size, by: request.person(asked.by),
            at: await services.state.time().rfc3339)
        try await confirm(
            try await store.add(version, content, deleting: deleted),
            as: .init("\(version.subject), version \(version.version)"), request)
        return SavedTemplate(template: version, changed: true, deletedVersions: deleted.map(\.version.version))
    }

    private func validate(_ asked: TemplateRequest, _ store: TemplateStore) async throws(BadRequest) -> (
        String, TemplateContent
    ) {
        guard let name = asked.name, let content = asked.content else { throw BadRequest("expected name and content") }
        let names = [name] + (asked.ids ?? []) + (asked.tag.map { [$0] } ?? [])
        if let wrong = names.first(where: { !TemplateStore.isName($0) }) {
            throw BadRequest("\"\(wrong.prefix(200))\": expected 1 to 128 bytes without slashes or control characters")
        }
        guard asked.ids?.count ?? 0 <= AdminAPI.maximumIDs else {
            throw BadRequest("ids: expected at most \(AdminAPI.maximumIDs)")
        }
        if let key = asked.key, await !stored(SendingKey.self).contains(where: { $0.name == key }) {
            throw BadRequest("no key is named \(key); see baton key list", status: 404)
        }
        guard content.layout != name else { throw BadRequest("layout: a template cannot be its own layout") }
        let layout = try await layout(of: content, for: asked.key, store)
        try await AdminAPI.onOwnThread { () throws(RequestError) in
            try TemplateLibrary.validate(content, layout: layout)
        }
        return (name, content)
    }

    /// The oldest versions beyond the limit. The newest version with each tag stays, because applications ask for it.
    private static func versionsToDelete(from old: [TemplateStore.Entry], forTag tag: String?) throws(BadRequest)
        -> [TemplateStore.Entry]
    {
        var tags = Set(tag.map { [$0] } ?? [])
        let unused = old.filter { entry in entry.version.tag.map { !tags.insert($0).inserted } ?? true }
        let excess = max(0, old.count + 1 - maximumVersions)
        guard excess <= unused.count else {
            throw BadRequest(
                "all \(maximumVersions) versions have their own tags; use one of those tags again", status: 409)
        }
        return unused.suffix(excess)
    }

    func removeTemplate(_ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let (asked, store) = (try templateRequest(request), try await templateStore())
        let entries = try await store.versions(of: request.parameter, owner: asked.key)
        guard let newest = entries.first?.version else { throw AdminAPI.noTemplate(request.parameter, asked.key) }
        try await confirm(try await store.remove(entries), as: .init(newest.subject, count: entries.count), request)
        return DoneAnswer(
            done: true, text: "the template \(newest.subject) is removed with all its versions", silent: [])
    }

    /// Renders a stored template, or the content in the request.
    func previewTemplate(_ request: HTTPRequest) async throws(BadRequest) -> TemplatePreview {
        let (asked, store) = (try templateRequest(request), try await templateStore())
        var found = asked.content
        if found == nil {
            found = try await store.content(of: asked.name ?? "", version: asked.version, for: asked.key)
        }
        guard let content = found else { throw AdminAPI.noTemplate(asked.name ?? "", asked.key) }
        let layout = try await layout(of: content, for: asked.key, store)
        return try await AdminAPI.onOwnThread { () throws(RequestError) in
            let data = try TemplateValue(json: asked.data ?? "{}", "data").members
            let library = TemplateLibrary { name, _ in name == content.layout ? layout : content }
            let (output, dialect) = try library.render(asked.name ?? "the template", version: nil, data, field: "")
            return TemplatePreview(
                subject: output.parts[.subject], text: output.parts[.text], html: output.parts[.html],
                missing: output.missing, rejected: dialect.requiresValues && !output.missing.isEmpty)
        }
    }

    private func layout(of content: TemplateContent, for key: String?, _ store: TemplateStore) async throws(BadRequest)
        -> TemplateContent?
    {
        guard let name = content.layout else { return nil }
        return try await store.content(of: name, version: nil, for: key)
    }

    /// Parsing and rendering can take a second, which other requests must not wait for.
    private static func onOwnThread<Value: Sendable>(_ work: @escaping @Sendable () throws(RequestError) -> Value)
        async throws(BadRequest) -> Value
    {
        let thread = WorkThread("templates")
        defer { thread.abandon() }
        do { return try await thread.run { Result(catching: work) }.get() } catch { throw BadRequest(error.sentence) }
    }

    private func templateStore() async throws(BadRequest) -> TemplateStore {
        TemplateStore(store: try await services.requireStore(for: "templates"))
    }

    private func templateRequest(_ request: HTTPRequest) throws(BadRequest) -> TemplateRequest {
        if request.body.isEmpty { return TemplateRequest() }
        guard let asked = try? JSONDecoder().decode(TemplateRequest.self, from: Data(request.body)) else {
            throw BadRequest(
                #"expected JSON such as {"name": "welcome", "content": {"dialect": "baton", "text": "Hello {{name}}"}}"#
            )
        }
        if let key = asked.key, let problem = UsersFile.problem(of: key) { throw BadRequest("key: \(problem)") }
        return asked
    }

    private static func noTemplate(_ name: String, _ key: String?) -> BadRequest {
        let text = key.map { "the key \($0) has no template \(name)" } ?? "there is no shared template \(name)"
        return BadRequest("\(text); see baton template list, and select a key's template with --key", status: 404)
    }
}

extension TemplateVersion {
    fileprivate var subject: String { key.map { "\(name) of \($0)" } ?? name }
}
