internal import Primitives
internal import SMTP

/// Reads the fields of a form by name, like `ObjectReader`. A name may occur more than once.
struct FormReader {
    private var fields: [FormField]
    private var unread: Set<String>

    init(_ request: MailAPIRequest) throws(RequestError) {
        fields = try FormField.read(request.body, contentType: request.header("Content-Type") ?? "")
        unread = Set(fields.filter { !$0.value.isEmpty }.map(\.name))
    }

    /// All fields with this name, including `name[0]` and `name[]`, as PHP writes lists.
    mutating func all(_ name: String) -> [FormField] { all { $0 == name || $0.hasPrefix(bytes: name + "[") } }

    mutating func all(_ isWanted: (String) -> Bool) -> [FormField] {
        let found = fields.filter { isWanted($0.name) }
        unread.subtract(found.map(\.name))
        return found
    }

    /// The last non-empty value of a field.
    mutating func text(_ name: String) throws(RequestError) -> String? { try texts(name).last }

    mutating func texts(_ name: String) throws(RequestError) -> [String] { try FormReader.texts(all(name)) }

    mutating func texts(_ isWanted: (String) -> Bool) throws(RequestError) -> [String] {
        try FormReader.texts(all(isWanted))
    }

    /// Reads a field that must have at most one non-empty value.
    mutating func single(_ name: String) throws(RequestError) -> FormField? {
        let found = all(name)
        let filled = found.filter { !$0.value.isEmpty }
        guard filled.count <= 1 else { throw RequestError(.malformed, name, "appears twice") }
        return filled.first ?? found.first
    }

    /// Reads a field as the text or HTML body of a message.
    mutating func body(_ name: String) throws(RequestError) -> MessagePart? {
        guard let field = try single(name) else { return nil }
        return try MessagePart(text: try FormReader.utf8(field), name)
    }

    /// The fields whose names start with the prefix, each as the rest of its name and its value.
    mutating func pairs(prefix: String) throws(RequestError) -> [NamedValue] {
        try all { $0.hasPrefix(bytes: prefix) }.map { field throws(RequestError) in
            (field.name.removing(prefix: prefix) ?? "", try FormReader.utf8(field).string(field.name))
        }
    }

    var unreadFields: [FormField] { fields.filter { unread.contains($0.name) && !$0.value.isEmpty } }

    func end() throws(RequestError) {
        if let name = unread.min() { throw RequestError(.malformed, name, "is not a known field") }
    }

    private static func texts(_ fields: [FormField]) throws(RequestError) -> [String] {
        try fields.filter { !$0.value.isEmpty }.map { field throws(RequestError) in try utf8(field).string(field.name) }
    }

    /// Converts a value from the charset that its part names (RFC 7578 §4.5). Valid UTF-8 is kept, because some clients
    /// send it labelled with their default charset.
    private static func utf8(_ field: FormField) throws(RequestError) -> BodyText {
        guard let charset = field.type.flatMap({ ParameterList($0).value("charset") })?.lowercased(),
            !["utf-8", "utf8", "us-ascii"].contains(charset)
        else { return field.value }
        let bytes = try field.value.bytes(field.name, limit: 8 << 20)
        if charset != "iso-2022-jp", String(validating: bytes, as: UTF8.self) != nil { return field.value }
        guard let converted = Charset.utf8(bytes, from: charset) else {
            throw RequestError(.malformed, field.name, "cannot be converted from \(charset): send UTF-8")
        }
        return BodyText(converted)
    }
}
