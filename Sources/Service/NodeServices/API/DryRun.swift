internal import HTTP

extension EndpointDescription {
    /// Throws if the request asks for a dry run that the handler would not honour.
    func checkDryRun(of request: some RoutableRequest, _ body: JSONBody) throws(BadRequest) {
        guard let dryRun, try isDryRun(request, body), dryRun == .rejected else { return }
        throw BadRequest("dryRun: \(request.routePath) has no dry run, so nothing was done; omit it to make the change")
    }

    /// Whether the body has `"dryRun": true`. A misspelled or misplaced flag is an error, because ignoring it would execute a
    /// request that was meant as a dry run.
    private func isDryRun(_ request: some RoutableRequest, _ body: JSONBody) throws(BadRequest) -> Bool {
        if let item = request.query.first(where: { DryRunField.resemblesDryRun($0.name) && $0.value != "false" }) {
            throw DryRunField.misplacedFlagError(item.name)
        }
        if dryRun == .supported, body.isWellFormed { return false }
        guard dryRun != .checkedByHandler, body.bytes.contains(where: { $0 > UInt8(ascii: " ") }) else { return false }
        guard let tree = body.tree else { throw BadRequest("expected JSON in the request body; nothing was done") }
        return try DryRunField.isSet(in: tree)
    }
}

/// Searches a JSON value, at every depth, for `dryRun` in any spelling.
private enum DryRunField {
    /// Bounds the recursion; real requests have three levels.
    private static let maximumDepth = 16

    static func isSet(in tree: some JSONTree, depth: Int = 0) throws(BadRequest) -> Bool {
        guard depth < maximumDepth else { throw BadRequest("the request body is nested too deeply") }
        var isDryRun = false
        if let members = tree.members {
            for (name, value) in members {
                guard resemblesDryRun(name) else {
                    _ = try isSet(in: value, depth: depth + 1)
                    continue
                }
                if value.isNull { continue }
                guard depth == 0, name == "dryRun", let flag = value.boolean else { throw misplacedFlagError(name) }
                isDryRun = flag
            }
        } else if let items = tree.items {
            for item in items { _ = try isSet(in: item, depth: depth + 1) }
        } else if depth == 0, !tree.isNull {
            // Reject a scalar body. It may be a string that contains a JSON object, if the client encoded it twice.
            throw BadRequest("expected a JSON object in the request body; nothing was done")
        }
        return isDryRun
    }

    /// Whether the name looks like `dryRun`, or like `test`, which is the sending API's name for that flag.
    static func resemblesDryRun(_ name: String) -> Bool {
        ["dryrun", "test"].contains(name.lowercased().filter(\.isLetter))
    }

    static func misplacedFlagError(_ name: String) -> BadRequest {
        BadRequest("\(name): expected \"dryRun\": true or false at the top level of the JSON body; nothing was done")
    }
}
