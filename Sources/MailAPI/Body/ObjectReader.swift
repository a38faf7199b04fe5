/// A JSON object, asked for its fields by name. What nobody asked for is refused at the end: a field that is dropped without a word
/// changes the mail.
struct ObjectReader {
    /// Where it stands in the body: `to[0]`; empty for the body itself.
    let path: String
    private var members: [String: JSONNode] = [:]
    private var left: Set<String>

    init(_ node: JSONNode, at path: String = "") throws(RequestError) {
        guard case .object(let members) = node else {
            throw RequestError(.malformed, path, "expected an object, got \(node.kind)")
        }
        self.path = path
        for (name, value) in members { self.members[name] = value }
        left = Set(self.members.keys)
    }

    func path(_ name: String) -> String { path.isEmpty ? name : "\(path).\(name)" }

    private func error(_ name: String, _ expectation: String, _ node: JSONNode) -> RequestError {
        RequestError(.malformed, path(name), "expected \(expectation), got \(node.kind)")
    }

    /// Nil for what is missing or null.
    mutating func value(_ name: String) -> JSONNode? {
        left.remove(name)
        guard let node = members[name] else { return nil }
        if case .null = node { return nil }
        return node
    }

    /// These change nothing that a recipient would notice.
    mutating func ignore(_ names: String...) { left.subtract(names) }

    mutating func refuse(_ name: String, _ reason: String) throws(RequestError) {
        if value(name) != nil { throw RequestError(.malformed, path(name), reason) }
    }

    func end() throws(RequestError) {
        for name in left.sorted() {
            if case .null? = members[name] { continue }
            throw RequestError(.malformed, path(name), "is not a known field")
        }
    }

    // MARK: Plain values

    mutating func source(_ name: String) throws(RequestError) -> BodyText? {
        guard let node = value(name) else { return nil }
        guard case .text(let text) = node else { throw error(name, "a string", node) }
        return text
    }

    mutating func text(_ name: String) throws(RequestError) -> String? {
        guard let source = try source(name) else { return nil }
        return try string(source, path(name))
    }

    private func string(_ text: BodyText, _ path: String) throws(RequestError) -> String {
        guard let string = text.string else { throw RequestError(.malformed, path, "expected UTF-8") }
        return string
    }

    mutating func boolean(_ name: String) throws(RequestError) -> Bool? {
        guard let node = value(name) else { return nil }
        guard case .boolean(let flag) = node else { throw error(name, "true or false", node) }
        return flag
    }

    mutating func integer(_ name: String) throws(RequestError) -> Int? {
        guard let node = value(name) else { return nil }
        guard case .number(let text) = node, let value = text.string.flatMap({ Int($0) }) else {
            throw error(name, "a whole number", node)
        }
        return value
    }

    // MARK: Several

    /// A list of texts; one text alone is a list of one.
    mutating func texts(_ name: String) throws(RequestError) -> [String] {
        guard let node = value(name) else { return [] }
        if case .text(let text) = node { return [try string(text, path(name))] }
        guard case .list(let items) = node else { throw error(name, "a list of strings", node) }
        var texts: [String] = []
        for (index, item) in items.enumerated() {
            guard case .text(let text) = item else { throw error("\(name)[\(index)]", "a string", item) }
            texts.append(try string(text, path("\(name)[\(index)]")))
        }
        return texts
    }

    mutating func object(_ name: String) throws(RequestError) -> ObjectReader? {
        guard let node = value(name) else { return nil }
        return try ObjectReader(node, at: path(name))
    }

    mutating func objects(_ name: String) throws(RequestError) -> [ObjectReader] {
        guard let node = value(name) else { return [] }
        guard case .list(let items) = node else { throw error(name, "a list of objects", node) }
        return try ObjectReader.objects(items, at: path(name))
    }

    static func objects(_ items: [JSONNode], at path: String) throws(RequestError) -> [ObjectReader] {
        var objects: [ObjectReader] = []
        for (index, item) in items.enumerated() { objects.append(try ObjectReader(item, at: "\(path)[\(index)]")) }
        return objects
    }

    /// A list such as `[{ Name, Value }]`, or an object of texts.
    mutating func namedValues(_ name: String, name key: String, value valueKey: String) throws(RequestError) -> [(
        name: String, value: String
    )] {
        if case .object? = members[name] { return try pairs(name) }
        var pairs: [(name: String, value: String)] = []
        for var object in try objects(name) {
            guard let name = try object.text(key) else {
                throw RequestError(.malformed, object.path(key), "is missing")
            }
            pairs.append((name, try object.text(valueKey) ?? ""))
            try object.end()
        }
        return pairs
    }

    /// Fields whose names are the application's own.
    mutating func remainingPairs() throws(RequestError) -> [(name: String, value: String)] {
        var pairs: [(name: String, value: String)] = []
        for name in left.sorted() { pairs.append((name, try text(name) ?? "")) }
        return pairs
    }

    /// An object of texts; numbers and truths are taken for their text.
    mutating func pairs(_ name: String) throws(RequestError) -> [(name: String, value: String)] {
        guard let node = value(name) else { return [] }
        guard case .object(let members) = node else { throw error(name, "an object", node) }
        var pairs: [(name: String, value: String)] = []
        for (key, value) in members {
            switch value {
            case .text(let text), .number(let text): pairs.append((key, try string(text, path("\(name).\(key)"))))
            case .boolean(let flag): pairs.append((key, "\(flag)"))
            case .null: break
            default: throw error("\(name).\(key)", "a string", value)
            }
        }
        return pairs
    }
}
