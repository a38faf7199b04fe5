internal import Configuration
internal import HTTP
internal import Primitives

extension EndpointDescription {
    /// Throws for an unknown field that looks like a misspelling of a known one, because ignoring it could drop a limit or a
    /// filter. Other unknown fields only get a warning, since a newer client may send them.
    func checkFields(of body: JSONBody, from principal: Principal) throws(ServiceError) -> [String] {
        guard case .user = principal, method == "POST", !requestType.checksOwnFields, let decoder = body.decoder else {
            return []
        }
        let fields = fields
        var known = ["": fields.map(\.name) + ["by", "reason", "dryRun"]]
        for field in fields where !field.members.isEmpty { known[field.name] = field.members.map(\.name) }
        // A malformed body is reported when it is decoded.
        let unknown = try? UnknownFields(in: decoder, known: known, parent: "")
        let found = (unknown?.found ?? []).sorted { $0.path < $1.path }
        guard found.count <= 100 else {
            throw ServiceError("the body has \(found.count) unknown fields; nothing was done")
        }
        return try found.map { field throws(ServiceError) in
            // Skip `dryRun`, which is checked separately.
            let names = known[field.parent, default: []].filter { $0 != "dryRun" }
            guard let meant = nearest(field.name.filter { $0 != "_" && $0 != "-" }, of: names, edits: 1) else {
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

private struct UnknownFields {
    struct Field: CodingKey, Hashable {
        var parent = ""
        let name: String
        var path: String { (parent.isEmpty ? "" : parent + ".") + name.truncated(toBytes: 100) }
        var stringValue: String { name }
        var intValue: Int? { nil }

        init(stringValue: String) { name = stringValue }
        init?(intValue: Int) { nil }
    }

    private(set) var found: Set<Field> = []

    /// - Parameter known: The field names by parent, which is empty at the top level.
    init(in decoder: any Decoder, known: [String: [String]], parent: String) throws {
        if let object = try? decoder.container(keyedBy: Field.self) {
            for var key in object.allKeys {
                key.parent = parent
                if known[parent]?.contains(key.name) != true {
                    found.insert(key)
                } else if parent.isEmpty, known[key.name] != nil {
                    found.formUnion(
                        try Self(in: object.superDecoder(forKey: key), known: known, parent: key.name).found)
                }
            }
        } else if decoder.codingPath.count == 1, var list = try? decoder.unkeyedContainer() {
            while !list.isAtEnd {
                found.formUnion(try Self(in: list.superDecoder(), known: known, parent: parent).found)
            }
        }
    }
}
