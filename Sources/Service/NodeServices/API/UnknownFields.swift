internal import Configuration
internal import HTTP
internal import Primitives

extension EndpointDescription {
    /// Throws for an unknown field that looks like a misspelling of a known one, because ignoring it could drop a limit or a
    /// filter. Other unknown fields only get a warning, since a newer client may send them.
    func checkFields(of body: JSONBody, from principal: Principal) throws(ServiceError) -> [String] {
        guard case .user = principal, method == "POST", !requestType.checksOwnFields, let tree = body.tree else {
            return []
        }
        if body.isWellFormed, acceptedFields == nil, acceptedNestedFields == nil { return [] }
        let fields = fields
        var known = ["": fields.map(\.name) + ["by", "reason", "dryRun"]]
        for field in fields where !field.nestedFields.isEmpty { known[field.name] = field.nestedFields.map(\.name) }
        let found = UnknownField.all(in: tree, known: known).sorted { $0.path < $1.path }
        guard found.count <= 100 else {
            throw ServiceError("the body has \(found.count) unknown fields; nothing was done")
        }
        return try found.map { field throws(ServiceError) in
            // Skip `dryRun`, which is checked separately.
            let names = known[field.parent, default: []].filter { $0 != "dryRun" }
            guard let meant = closestMatch(field.name.filter { $0 != "_" && $0 != "-" }, of: names, edits: 1) else {
                return "\(field.path): unknown field, which was ignored"
            }
            throw ServiceError("\(field.path): unknown field; did you mean \(meant)? Nothing was done")
        }
    }
}

extension HTTPResponse {
    /// Adds the warnings to a successful response that is a JSON object.
    func adding(fieldWarnings warnings: [String]) -> HTTPResponse {
        guard !warnings.isEmpty, status < 300, body.starts(with: #"{""#.utf8) else { return self }
        var response = self
        response.body.insert(contentsOf: Array(#""fieldWarnings":"#.utf8) + JSON.texts(warnings).bytes + [0x2c], at: 1)
        return response
    }
}

private struct UnknownField: Hashable {
    /// Empty at the top level.
    let parent: String
    let name: String

    var path: String { (parent.isEmpty ? "" : parent + ".") + name.truncated(toBytes: 100) }

    /// - Parameter known: The field names by parent.
    static func all(in object: some JSONTree, known: [String: [String]], parent: String = "") -> Set<Self> {
        var found: Set<Self> = []
        for (name, value) in object.members ?? [] {
            if known[parent]?.contains(name) != true {
                found.insert(Self(parent: parent, name: name))
            } else if parent.isEmpty, known[name] != nil {
                found.formUnion(all(in: value, known: known, parent: name))
                guard let items = value.items else { continue }
                for item in items { found.formUnion(all(in: item, known: known, parent: name)) }
            }
        }
        return found
    }
}
