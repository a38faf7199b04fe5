package import MailEvents
internal import Primitives

/// Labels whose values are any JSON, which events return as they were sent.
extension MailRequest {
    package var metadata: [MessageFacts.Pair] {
        labels.filter { $0.name != "batch_id" || $0.value != batchID }.map {
            .init($0, $1, isJSON: jsonLabels.contains([$0, $1]))
        }
    }

    mutating func setBatchID(_ id: String?) {
        guard let id else { return }
        batchID = id
        labels.append(("batch_id", id))
    }

    /// Converts an object's members to labels, and remembers which of them are not strings.
    mutating func readMetadata(_ node: JSONNode?, _ field: String) throws(RequestError) -> [NamedValue] {
        guard let node else { return [] }
        guard case .object(let members) = node else {
            throw RequestError(.malformed, field, "expected an object, got \(node.typeDescription)")
        }
        var pairs: [NamedValue] = []
        for (name, value) in members {
            if case .text(let text) = value {
                pairs.append((name, try text.string("\(field).\(name)")))
            } else if value.totalBytes > MailRequest.maximumLabelBytes {
                omitFromEvents(name)
            } else {
                pairs.append((name, try encode(value, as: name, field) { $0 }))
            }
        }
        return pairs
    }

    /// Applies a substitution to the labels. In JSON, it applies to each string.
    mutating func substituteInLabels(_ filled: (String) throws(RequestError) -> String) throws(RequestError) {
        for (index, (name, value)) in labels.enumerated() {
            labels[index].value = try filled(value)
            guard labels[index].value != value, jsonLabels.contains([name, value]) else { continue }
            labels[index].value = try encode(
                JSONNode(document: BodyText(Array(value.utf8)), name), as: name, name, filled)
        }
    }

    /// Omits the largest JSON values until the labels fit. Such values are often a template's data, and must not stop the mail.
    mutating func dropOversizedLabels() {
        guard labels.count <= MailRequest.maximumLabels else { return }
        while labelBytes > MailRequest.maximumLabelBytes {
            let candidates = labels.indices.filter { jsonLabels.contains([labels[$0].name, labels[$0].value]) }
            guard let largest = candidates.max(by: { labels[$0].value.utf8.count < labels[$1].value.utf8.count }) else {
                return
            }
            omitFromEvents(labels.remove(at: largest).name)
        }
    }

    var labelBytes: Int { labels.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count } }

    private mutating func omitFromEvents(_ name: String) {
        warnings.append(
            "events omit \(name.prefix(60)), because metadata is limited to \(MailRequest.maximumLabelBytes) bytes")
    }

    private mutating func encode(
        _ node: JSONNode, as name: String, _ field: String, _ convert: (String) throws(RequestError) -> String
    )
        throws(RequestError) -> String
    {
        let text = String(decoding: try node.json(field, convert).bytes, as: UTF8.self)
        jsonLabels.insert([name, text])
        return text
    }
}

extension JSONNode {
    fileprivate var totalBytes: Int {
        switch self {
        case .list(let items): items.reduce(0) { $0 + 1 + $1.totalBytes }
        case .object(let members): members.reduce(shallowByteCount) { $0 + 1 + $1.value.totalBytes }
        default: shallowByteCount
        }
    }

    fileprivate func json(_ field: String, _ convert: (String) throws(RequestError) -> String) throws(RequestError)
        -> JSON
    {
        switch self {
        case .null: return .null
        case .boolean(let flag): return .bool(flag)
        case .text(let text): return .text(try convert(text.string(field)))
        case .number(let text):
            let number = try text.string(field)
            return JSONNode.isValid(number: number) ? .literal(number) : .text(number)
        case .byteList(let text): return .list(text.bytes.map(JSON.number))
        case .list(let items):
            return .list(try items.map { item throws(RequestError) in try item.json(field, convert) })
        case .object(let members):
            return .members(
                try members.map { member throws(RequestError) in (member.name, try member.value.json(field, convert)) })
        }
    }

    /// `JSONReader` tolerates `007` and `1.`, which would make a whole batch of events unreadable (RFC 8259 §6).
    private static func isValid(number: String) -> Bool {
        let parts = number.drop { $0 == "-" }.prefix { $0 != "e" && $0 != "E" }.split(
            separator: ".", omittingEmptySubsequences: false)
        return Double(number) != nil && !parts.contains("") && (parts[0] == "0" || parts[0].first != "0")
    }
}
