package import MailAPI
internal import NodeServices
internal import Primitives
internal import SMTP

/// An import sends millions of entries, for which `Codable` takes as long as storing them.
extension SuppressionsRequest: BulkRequest {
    package init?(wellFormed json: ParsedJSON) {
        guard let members = json.members else { return nil }
        self.init([])
        for (name, value) in members {
            switch CodingKeys(stringValue: name) {
            case .suppressions:
                guard suppressions.isEmpty, let items = value.items, !items.isEmpty else { return nil }
                suppressions = items.compactMap(Entry.init(wellFormed:))
                guard suppressions.count == items.count else { return nil }
            case .dryRun:
                guard dryRun == nil, let flag = value.boolean else { return nil }
                dryRun = flag
            case .by: guard value.readText(into: &by) else { return nil }
            case .reason: guard value.readText(into: &reason) else { return nil }
            case .until: guard value.readText(into: &until) else { return nil }
            case nil: return nil
            }
        }
        guard !suppressions.isEmpty else { return nil }
    }

    package var jsonBytes: [UInt8] {
        func text(_ text: String?) -> JSON { text.map(JSON.text) ?? .absent }
        let entries = suppressions.map { entry in
            JSON.members([
                ("address", .text(entry.address)), ("reason", text(entry.reason)), ("cause", text(entry.cause)),
                ("until", text(entry.until)), ("upstream", text(entry.upstream)), ("at", text(entry.at)),
            ])
        }
        return JSON.object([
            "suppressions": .list(entries), "by": text(by), "reason": text(reason), "until": text(until),
            "dryRun": dryRun.map(JSON.bool) ?? .absent,
        ]).bytes
    }

    /// Requests that share one of these must not be in flight together.
    package var canonicalAddresses: Set<String> { Set(suppressions.map { canonicalAddress($0.address) }) }
}

extension SuppressionsRequest.Entry {
    fileprivate init?(wellFormed json: ParsedJSON) {
        self.init(address: "")
        var given: String?
        for (name, value) in json.members ?? [] {
            let isRead =
                switch CodingKeys(stringValue: name) {
                case .address: value.readText(into: &given)
                case .reason: value.readText(into: &reason)
                case .cause: value.readText(into: &cause)
                case .until: value.readText(into: &until)
                case .upstream: value.readText(into: &upstream)
                case .at: value.readText(into: &at)
                case nil: false
                }
            guard isRead else { return nil }
        }
        guard let given else { return nil }
        address = given
    }
}

extension ParsedJSON {
    /// Fails for a repeated field, and for U+FFFD, which this parser substitutes for what `JSONDecoder` rejects.
    fileprivate func readText(into field: inout String?) -> Bool {
        guard field == nil, let text, !text.contains(bytes: "\u{fffd}") else { return false }
        field = text
        return true
    }
}
