internal import Campaigns
internal import Configuration
internal import FoundationEssentials
internal import HTTP
internal import NodeServices
internal import Primitives

extension AdminAPI {
    /// These handlers reject every unknown field themselves.
    private static let strictPaths = Set(campaignRoutes.map(\.path))

    /// Throws for an unknown field that looks like a misspelling of a known one, because ignoring it could drop a limit or a
    /// filter. Other unknown fields only get a warning, since a newer client may send them.
    static func checkFields(of request: HTTPRequest, from caller: RouteTable<AdminAPI>.Caller) throws(ServiceError)
        -> [String]
    {
        // Skip the check for an unknown route or a malformed body, which the route table reports itself.
        guard case .user = caller, request.method == "POST",
            let route = try? routes.route(for: request, from: caller).route,
            !strictPaths.contains(route.path)
        else { return [] }
        let known = fields(in: route.inputs + ", by, reason, dryRun")
        let unknown = try? JSONDecoder().decode(
            UnknownFields.self, from: Data(request.body), configuration: (known, ""))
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

    /// Parses a route's inputs, such as `name, entries[{address, reason}]`, into field names by parent ("" at the top level).
    private static func fields(in inputs: String) -> [String: [String]] {
        var (fields, parent) = ([String: [String]](), "")
        for word in inputs.split(separator: " ") {
            for (index, name) in word.split(whereSeparator: "[]{},".contains).enumerated() {
                fields[parent, default: []].append(String(name))
                if index == 0, word.contains("{") { parent = String(name) }
            }
            if word.contains("}") { parent = "" }
        }
        return fields
    }
}

private struct UnknownFields: DecodableWithConfiguration {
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

    init(from decoder: any Decoder, configuration: (known: [String: [String]], parent: String)) throws {
        let (known, parent) = configuration
        if let object = try? decoder.container(keyedBy: Field.self) {
            for var key in object.allKeys {
                key.parent = parent
                if known[parent]?.contains(key.name) != true {
                    found.insert(key)
                } else if parent.isEmpty, known[key.name] != nil {
                    found.formUnion(
                        try Self(from: object.superDecoder(forKey: key), configuration: (known, key.name)).found)
                }
            }
        } else if decoder.codingPath.count == 1, var list = try? decoder.unkeyedContainer() {
            while !list.isAtEnd {
                found.formUnion(try Self(from: list.superDecoder(), configuration: configuration).found)
            }
        }
    }
}
