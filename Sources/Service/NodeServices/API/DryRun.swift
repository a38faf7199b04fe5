internal import HTTP

extension EndpointDescription {
    /// Throws if the request asks for a dry run that the handler would not honour.
    func checkDryRun(of request: HTTPRequest, _ body: JSONBody) throws(BadRequest) {
        guard let dryRun, try isDryRun(request, body), dryRun == .rejected else { return }
        throw BadRequest("dryRun: \(request.path) has no dry run, so nothing was done; omit it to make the change")
    }

    /// Whether the body has `"dryRun": true`. A misspelled or misplaced flag is an error, because ignoring it would execute a
    /// request that was meant as a dry run.
    private func isDryRun(_ request: HTTPRequest, _ body: JSONBody) throws(BadRequest) -> Bool {
        if let item = request.query.first(where: { DryRunField.resembles($0.name) && $0.value != "false" }) {
            throw DryRunField.misplaced(item.name)
        }
        guard dryRun != .checkedByHandler, body.bytes.contains(where: { $0 > UInt8(ascii: " ") }) else { return false }
        let malformed = BadRequest("expected JSON in the request body; nothing was done")
        guard let decoder = body.decoder else { throw malformed }
        do { return try DryRunField(from: decoder).isSet } catch { throw error as? BadRequest ?? malformed }
    }
}

/// Searches a JSON value, at every depth, for `dryRun` in any spelling.
private struct DryRunField: Decodable {
    private struct Key: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    /// Bounds the recursion; real requests have three levels.
    private static let maximumDepth = 16

    private(set) var isSet = false

    init(from decoder: any Decoder) throws {
        let depth = decoder.codingPath.count
        guard depth < DryRunField.maximumDepth else { throw BadRequest("the request body is nested too deeply") }
        if let object = try? decoder.container(keyedBy: Key.self) {
            for key in object.allKeys {
                guard DryRunField.resembles(key.stringValue) else {
                    _ = try object.decode(DryRunField.self, forKey: key)
                    continue
                }
                if try object.decodeNil(forKey: key) { continue }
                guard depth == 0, key.stringValue == "dryRun", let value = try? object.decode(Bool.self, forKey: key)
                else { throw DryRunField.misplaced(key.stringValue) }
                isSet = value
            }
        } else if var array = try? decoder.unkeyedContainer() {
            while !array.isAtEnd { _ = try array.decode(DryRunField.self) }
        } else if depth == 0, try !decoder.singleValueContainer().decodeNil() {
            // Reject a scalar body. It may be a string that contains a JSON object, if the client encoded it twice.
            throw BadRequest("expected a JSON object in the request body; nothing was done")
        }
    }

    /// Whether the name looks like `dryRun`, or like `test`, which is the sending API's name for that flag.
    static func resembles(_ name: String) -> Bool { ["dryrun", "test"].contains(name.lowercased().filter(\.isLetter)) }

    static func misplaced(_ name: String) -> BadRequest {
        BadRequest("\(name): expected \"dryRun\": true or false at the top level of the JSON body; nothing was done")
    }
}
