/// Reads the fields of a JSON object by name. `rejectUnreadFields()` rejects unread fields, because ignoring one could
/// change the mail.
package struct ObjectReader {
    /// The object's place in the body, such as `to[0]`; empty for the body itself.
    let path: String
    private let ignoresCase: Bool
    private var members: [String: (name: String, value: JSONNode)] = [:]
    private var unreadKeys: Set<String> = []

    /// - Parameter ignoresCase: Applies to nested objects too.
    init(_ node: JSONNode, at path: String = "", ignoresCase: Bool = false) throws(RequestError) {
        guard case .object(let all) = node else {
            throw RequestError(.malformed, path, "expected an object, got \(node.typeDescription)")
        }
        self.path = path
        self.ignoresCase = ignoresCase
        for member in all where !member.value.isEmpty || members[lookupKey(member.name)] == nil {
            if members.updateValue(member, forKey: lookupKey(member.name))?.value.isEmpty == false {
                throw RequestError(.malformed, self.path(member.name), "appears twice")
            }
        }
        unreadKeys = Set(members.keys)
    }

    package init(json: ParsedJSON) throws(RequestError) { try self.init(json.node) }

    package func path(_ name: String) -> String { path.isEmpty ? name : "\(path).\(name)" }

    private func lookupKey(_ name: String) -> String { ignoresCase ? name.lowercased() : name }

    private func typeMismatchError(_ name: String, _ expectation: String, _ node: JSONNode) -> RequestError {
        RequestError(.malformed, path(name), "expected \(expectation), got \(node.typeDescription)")
    }

    /// The field's value; nil if the field is missing or empty.
    mutating func value(_ name: String) -> JSONNode? {
        unreadKeys.remove(lookupKey(name))
        return members[lookupKey(name)].flatMap { $0.value.isEmpty ? nil : $0.value }
    }

    /// Unlike `value`, it returns an empty value too.
    mutating func valueIncludingEmpty(_ name: String) -> JSONNode? { value(name) ?? members[lookupKey(name)]?.value }

    /// Accepts fields without reading them. Use it only for fields whose effect no recipient would notice.
    package mutating func ignore(_ names: String...) { unreadKeys.subtract(names.map(lookupKey)) }

    /// Rejects a field unless it is empty or 0, which clients in typed languages send for an unset id.
    mutating func reject(_ name: String, _ reason: String, as kind: RequestError.Kind = .malformed) throws(RequestError)
    {
        guard let node = value(name) else { return }
        if case .number(let number) = node, number.string == "0" { return }
        throw RequestError(kind, path(name), reason)
    }

    package func rejectUnreadFields() throws(RequestError) {
        guard let name = unreadKeys.compactMap({ members[$0] }).filter({ !$0.value.isEmpty }).map(\.name).min() else {
            return
        }
        throw RequestError(.malformed, path(name), "is not a known field")
    }

    // MARK: Single values

    /// Reads a string without decoding it. Unlike the other methods, it also returns an empty value.
    mutating func undecodedText(_ name: String) throws(RequestError) -> BodyText? {
        let node = value(name)
        if case .text(let text)? = members[lookupKey(name)]?.value { return text }
        if let node { throw typeMismatchError(name, "a string", node) }
        return nil
    }

    package mutating func text(_ name: String) throws(RequestError) -> String? {
        guard let source = try undecodedText(name), !source.isEmpty else { return nil }
        return try source.string(path(name))
    }

    /// Like `text`, but rejects an empty string. Use it for fields that limit what a request affects, so that a client's unset
    /// variable is not mistaken for an omitted field, which would affect more.
    package mutating func nonEmptyText(_ name: String) throws(RequestError) -> String? {
        guard try undecodedText(name)?.isEmpty != true else {
            throw RequestError(.malformed, path(name), "is empty; omit it or give a value")
        }
        return try text(name)
    }

    package mutating func scalarText(_ name: String) throws(RequestError) -> String? {
        guard let node = value(name) else { return nil }
        guard let text = try node.scalarText(path(name)) else { throw typeMismatchError(name, "a single value", node) }
        return text
    }

    /// Reads a string field that has several alternative names.
    mutating func firstText(_ names: String...) throws(RequestError) -> String? {
        try names.map { name throws(RequestError) in try text(name) }.compactMap(\.self).first
    }

    /// Reads a field as the text or HTML body of a message.
    mutating func messageBody(_ name: String) throws(RequestError) -> MessagePart? {
        guard let source = try undecodedText(name) else { return nil }
        return try MessagePart(text: source, path(name))
    }

    /// Reads a required file in base64.
    mutating func base64File(_ name: String) throws(RequestError) -> MessagePart {
        guard let source = try undecodedText(name) else {
            throw RequestError(.malformed, path(name), "is missing: expected base64")
        }
        return try MessagePart(EncodedContent(text: source, isBase64: true), path(name))
    }

    package mutating func boolean(_ name: String) throws(RequestError) -> Bool? {
        guard let node = value(name) else { return nil }
        guard case .boolean(let flag) = node else { throw typeMismatchError(name, "true or false", node) }
        return flag
    }

    /// Reads an on/off tracking option, given as a Boolean, a number or a word. Nil if it is missing or not recognised.
    mutating func trackingFlag(_ name: String) throws(RequestError) -> Bool? {
        try value(name)?.scalarText(path(name)).flatMap(TrackingOptions.parseFlag)
    }

    /// Reads a whole number, which may also be written as a string.
    package mutating func integer(_ name: String) throws(RequestError) -> Int? {
        guard let node = value(name) else { return nil }
        guard let number = try node.scalarText(path(name)).flatMap({ Int($0) }) else {
            throw typeMismatchError(name, "a whole number", node)
        }
        return number
    }

    // MARK: Lists and objects

    /// A list of strings, without its empty items. A single string counts as a list of one.
    package mutating func texts(_ name: String) throws(RequestError) -> [String] {
        guard let node = value(name) else { return [] }
        if case .text(let text) = node { return [try text.string(path(name))] }
        guard case .list(let items) = node else { throw typeMismatchError(name, "a list of strings", node) }
        var texts: [String] = []
        for (index, item) in items.enumerated() {
            if case .null = item { continue }
            guard case .text(let text) = item else { throw typeMismatchError("\(name)[\(index)]", "a string", item) }
            if !text.isEmpty { texts.append(try text.string(path("\(name)[\(index)]"))) }
        }
        return texts
    }

    mutating func mailboxes(_ name: String) throws(RequestError) -> [Mailbox] {
        try Mailbox.parseList(try texts(name), path(name))
    }

    mutating func mailbox(_ name: String) throws(RequestError) -> Mailbox? {
        try Mailbox.parseSingle(try text(name), path(name))
    }

    mutating func object(_ name: String) throws(RequestError) -> ObjectReader? {
        guard let node = value(name) else { return nil }
        return try ObjectReader(node, at: path(name), ignoresCase: ignoresCase)
    }

    package mutating func objects(_ name: String) throws(RequestError) -> [ObjectReader] {
        guard let node = value(name) else { return [] }
        guard case .list(let items) = node else { throw typeMismatchError(name, "a list of objects", node) }
        return try ObjectReader.objects(items, at: path(name), ignoresCase: ignoresCase)
    }

    static func objects(
        _ items: [JSONNode], at path: String = "", ignoresCase: Bool = false
    ) throws(RequestError) -> [ObjectReader] {
        try items.enumerated().map { index, item throws(RequestError) in
            try ObjectReader(item, at: "\(path)[\(index)]", ignoresCase: ignoresCase)
        }
    }

    /// Reads name-value pairs from a list such as `[{ Name, Value }]`, or from an object. A list item without these
    /// keys is read as an object of pairs.
    mutating func namedValues(
        _ name: String, name nameKey: String, value valueKey: String
    ) throws(RequestError) -> [NamedValue] {
        guard let node = value(name), case .list(let items) = node else { return try pairs(name) }
        var pairs: [NamedValue] = []
        for (index, item) in items.enumerated() where !item.isEmpty {
            var object = try ObjectReader(item, at: path("\(name)[\(index)]"), ignoresCase: true)
            guard let key = try object.text(nameKey) else {
                if object.value(valueKey) != nil { throw RequestError(.malformed, object.path(nameKey), "is missing") }
                pairs += try ObjectReader.pairs(item, at: object.path)
                continue
            }
            let value = object.value(valueKey)
            guard let text = try value?.scalarText(object.path(valueKey)) ?? (value == nil ? "" : nil) else {
                throw RequestError(.malformed, object.path(valueKey), "expected a string")
            }
            pairs.append((key, text))
            try object.rejectUnreadFields()
        }
        return pairs
    }

    /// Reads an object whose keys the application chooses, such as custom headers.
    package mutating func pairs(_ name: String, nullAsEmpty: Bool = false) throws(RequestError) -> [NamedValue] {
        guard let node = value(name) else { return [] }
        return try ObjectReader.pairs(node, at: path(name), nullAsEmpty: nullAsEmpty)
    }

    private static func pairs(
        _ node: JSONNode, at path: String, nullAsEmpty: Bool = false
    ) throws(RequestError) -> [NamedValue] {
        guard case .object(let members) = node else {
            throw RequestError(.malformed, path, "expected an object, got \(node.typeDescription)")
        }
        var pairs: [NamedValue] = []
        for (key, value) in members {
            if case .null = value, !nullAsEmpty { continue }
            guard let text = try value.scalarText("\(path).\(key)") ?? (value.isEmpty ? "" : nil) else {
                throw RequestError(.malformed, "\(path).\(key)", "expected a string, got \(value.typeDescription)")
            }
            pairs.append((key, text))
        }
        return pairs
    }
}

package typealias NamedValue = (name: String, value: String)
