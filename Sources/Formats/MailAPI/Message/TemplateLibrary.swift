internal import Primitives
internal import Synchronization
package import Templates

/// The templates that one request uses. Each is loaded and parsed once, and the request's messages share one rendering budget.
package final class TemplateLibrary: Sendable {
    /// Finds a template by its name or ID, and a version by its number or tag. It may block.
    package typealias TemplateLoader =
        @Sendable (_ name: String, _ version: String?) throws(RequestError) -> TemplateContent?

    /// Like `TemplateLoader`, and also tells for how long the result may be cached.
    package typealias StoreLoader =
        @Sendable (_ name: String, _ version: String?) throws(RequestError) -> (
            TemplateContent?, TemplateCache.Validity
        )

    /// The rendering budget that all messages of a request share, because they all stay in memory until they are queued.
    private static let renderingBudgetPerRequest = RenderingCost(steps: 50_000_000, bytes: 128 << 20)
    /// The budget on a thread that other keys' requests use too.
    private static let sharedThreadBudget = RenderingCost(steps: 10_000, bytes: 256 << 10)

    /// Nil on a shared thread.
    private let loader: StoreLoader?
    private let cache: (templates: TemplateCache, key: String)?
    private let isForBroadcast: Bool
    private let loadedTemplates = Mutex<[[String?]: Result<ParsedTemplate, RequestError>]>([:])
    private let spentRenderingCost = Mutex(RenderingCost(steps: 0, bytes: 0))
    private let hasGivenUp = Atomic(false)

    /// - Parameter isForBroadcast: If true, names in the data ignore case, as contact attributes do, and
    ///   `renderingBudgetPerRequest` does not apply, because the caller limits the messages in memory.
    package init(isForBroadcast: Bool = false, _ source: @escaping TemplateLoader) {
        (self.isForBroadcast, cache) = (isForBroadcast, nil)
        loader = { name, version throws(RequestError) in (try source(name, version), { false }) }
    }

    /// The templates of an API key.
    ///
    /// - Parameter loader: Nil on a shared thread. The library then neither blocks nor works for long, and the caller must check
    ///   `needsOwnThread`.
    package init(cache: TemplateCache, key: String, loader: StoreLoader?) {
        (self.cache, self.loader, isForBroadcast) = ((cache, key), loader, false)
    }

    /// Whether a template was not cached or was too costly. The request's results are then void: read it again with a loader.
    package var needsOwnThread: Bool { hasGivenUp.load(ordering: .relaxed) }

    /// Whether the request has named a stored template.
    package var isUsed: Bool { loadedTemplates.withLock { !$0.isEmpty } }

    var isOnSharedThread: Bool { loader == nil }

    /// Gives up on a shared thread, and otherwise does nothing.
    func requireOwnThread() throws(RequestError) {
        guard isOnSharedThread else { return }
        hasGivenUp.store(true, ordering: .relaxed)
        throw RequestError(.notNow, "the template cannot be rendered on a shared thread")
    }

    /// Checks a template before it is saved.
    ///
    /// - Parameter layout: The layout template that `content` refers to; nil if there is no such template.
    package static func validate(_ content: TemplateContent, layout: TemplateContent?) throws(RequestError) {
        _ = try ParsedTemplate(content, "")
        try checkLayout(content, layout)
    }

    private static func checkLayout(_ content: TemplateContent, _ layout: TemplateContent?) throws(RequestError) {
        guard let name = content.layout else { return }
        guard let layout else { throw RequestError(.unknownTemplate, "layout", "no template is named \(name)") }
        for part in [TemplatePart.text, .html] where layout[part]?.contains(bytes: "@content") == false {
            throw RequestError(.malformed, "layout", "the \(part.rawValue) of \(name) lacks {{{@content}}}")
        }
    }

    /// - Parameters:
    ///   - data: The template variables. If a name is repeated, its last value is used.
    ///   - field: The request's field that names the template.
    package func render(_ name: String, version: String?, _ data: [(name: String, value: TemplateValue)], field: String)
        throws(RequestError) -> (output: Template.Output, dialect: Dialect)
    {
        if needsOwnThread { try requireOwnThread() }
        let main = try load(name, version, field)
        let layout = try main.content.layout.map { name throws(RequestError) in try load(name, nil, field) }
        try TemplateLibrary.checkLayout(main.content, layout?.content)
        let members = (layout?.defaults ?? []) + main.defaults + data
        try chargeRenderingBudget(RenderingCost(steps: members.count, bytes: 0))
        let output: Template.Output
        do {
            output = try main.template.render(
                .object(.init(members, ignoresCase: isForBroadcast)), in: layout?.template,
                limits: isOnSharedThread ? TemplateLibrary.sharedThreadBudget : .messageLimit)
        } catch {
            try requireOwnThread()
            // A failed rendering does not report its cost, so charge the per-message maximum to the request's budget.
            try chargeRenderingBudget(RenderingCost(steps: RenderingCost.messageLimit.steps, bytes: 0))
            throw RequestError(error.exceedsLimit ? .tooLarge : .malformed, field, "\(name): \(error)")
        }
        try chargeRenderingBudget(output.cost)
        return (output, main.template.dialect)
    }

    func chargeRenderingBudget(_ cost: RenderingCost) throws(RequestError) {
        guard !isForBroadcast else { return }
        let limit = isOnSharedThread ? TemplateLibrary.sharedThreadBudget : TemplateLibrary.renderingBudgetPerRequest
        let isWithin = spentRenderingCost.withLock {
            ($0.steps, $0.bytes) = ($0.steps + cost.steps, $0.bytes + cost.bytes)
            return $0.steps <= limit.steps && $0.bytes <= limit.bytes
        }
        guard isWithin else {
            try requireOwnThread()
            throw RequestError(
                .tooLarge,
                "the rendered messages take more than \(limit.bytes) bytes or \(limit.steps) steps together: send fewer per request"
            )
        }
    }

    private func load(_ name: String, _ version: String?, _ field: String) throws(RequestError) -> ParsedTemplate {
        if let known = loadedTemplates.withLock({ $0[[name, version]] }) { return try known.get() }
        let result = Result { () throws(RequestError) in try find(name, version, field) }
        loadedTemplates.withLock { $0[[name, version]] = result }
        return try result.get()
    }

    private func find(_ name: String, _ version: String?, _ field: String) throws(RequestError) -> ParsedTemplate {
        let reference = TemplateCache.Reference(key: cache?.key ?? "", name: name, version: version)
        if let cached = cache?.templates[reference] {
            // Charge the request as if the template were parsed, so that its limits do not depend on the cache.
            let size = cached.content.size
            try chargeRenderingBudget(RenderingCost(steps: isOnSharedThread ? 0 : size, bytes: size))
            return cached
        }
        try requireOwnThread()
        guard case (let content?, let isValid)? = try loader?(name, version) else {
            let wanted = version.map { "\(name) with the version \($0)" } ?? name
            throw RequestError(.unknownTemplate, field, "this key has no template \(wanted) (baton template add)")
        }
        try chargeRenderingBudget(RenderingCost(steps: content.size, bytes: content.size))
        let parsed = try ParsedTemplate(content, field)
        cache?.templates.add(parsed, as: reference, isValid: isValid)
        return parsed
    }
}

extension TemplateValue {
    package init(json: String, _ field: String) throws(RequestError) {
        try self.init(object: JSONNode(document: BodyText(Array(json.utf8)), field), field)
    }

    /// Converts a parsed JSON object.
    ///
    /// - Parameter edit: Transforms the text of every string and number.
    init(
        object node: JSONNode, _ field: String, chargedTo library: TemplateLibrary? = nil,
        edit: (String) throws(RequestError) -> String = { $0 }
    ) throws(RequestError) {
        var count = 0
        func value(_ node: JSONNode) throws(RequestError) -> TemplateValue {
            // Values are counted again, because the JSON reader counts a whole list of small numbers as one.
            count += 1
            guard count <= JSONReader.maximumValues else {
                throw RequestError(.tooLarge, field, "has more than \(JSONReader.maximumValues) values")
            }
            try library?.chargeRenderingBudget(RenderingCost(steps: 2 + node.shallowByteCount / 64, bytes: 0))
            switch node {
            case .null: return .null
            case .boolean(let flag): return .boolean(flag)
            case .number(let digits): return TemplateValue(number: try edit(digits.string(field)))
            case .text(let text): return .text(try edit(text.string(field)))
            case .object(let members):
                return .object(Members(try members.map { name, node throws(RequestError) in (name, try value(node)) }))
            case .list, .byteList:
                guard let items = node.items else { throw .tooLong(field, limit: BodyText.maximumFieldBytes / 16) }
                return .list(try items.map(value))
            }
        }
        switch node {
        case .object: self = try value(node)
        case _ where node.isEmpty: self = .null
        default: throw RequestError(.malformed, field, "expected an object, got \(node.typeDescription)")
        }
    }
}
