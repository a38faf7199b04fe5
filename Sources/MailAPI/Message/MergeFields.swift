internal import Primitives

/// Fills in the fields of a text that differs for each recipient. Values are put in as they are: what has to be escaped within HTML
/// is the application's to escape, as with the providers.
struct MergeFields: Sendable {
    private(set) var values: [String: String] = [:]

    init(_ pairs: [(name: String, value: String)] = []) { for (name, value) in pairs { values[name] = value } }

    /// From a JSON text within JSON; fields within objects are called `order.number`.
    init(json text: String?, _ field: String) throws(RequestError) {
        guard let text, !text.isEmpty else { return }
        do throws(RequestError) {
            try add(try JSONReader.read(RequestBody(Array(text.utf8))), at: "")
        } catch {
            throw RequestError(.malformed, field, error.sentence)
        }
    }

    mutating func merge(_ other: MergeFields) { values.merge(other.values) { $1 } }

    private mutating func add(_ node: JSONNode, at path: String) throws(RequestError) {
        switch node {
        case .object(let members):
            for (name, value) in members { try add(value, at: path.isEmpty ? name : "\(path).\(name)") }
        case .text(let text), .number(let text): values[path] = text.string
        case .boolean(let flag): values[path] = "\(flag)"
        case .null: values[path] = ""
        case .list, .numbers:
            throw RequestError(.malformed, path, "lists cannot be substituted: baton does not support templates")
        }
    }

    /// `{{name}}`. What it doesn't know is refused: a recipient would see it.
    func filling(braces text: String?, _ field: String) throws(RequestError) -> String? {
        guard let text else { return nil }
        var rest = text.utf8[...]
        var result: [UInt8] = []
        while let start = text.firstRange(bytes: "{{", from: rest.startIndex) {
            guard let end = text.firstRange(bytes: "}}", from: start.upperBound) else { break }
            let name = String(decoding: rest[start.upperBound..<end.lowerBound], as: UTF8.self).trimmingBlanks
            guard let value = values[name] else {
                throw RequestError(
                    .malformed, field, "no value is given for {{\(name)}}; baton substitutes plain fields only")
            }
            result += rest[..<start.lowerBound]
            result += value.utf8
            rest = rest[end.upperBound...]
        }
        return String(decoding: result + rest, as: UTF8.self)
    }

    /// The names stand in the text as they are. Of two that begin alike the longer one is meant.
    func replacing(_ text: String?) -> String? {
        guard let text, !values.isEmpty else { return text }
        var names: [UInt8: [(name: [UInt8], value: [UInt8])]] = [:]
        for (name, value) in values.sorted(by: { $0.key.utf8.count > $1.key.utf8.count }) {
            guard let first = name.utf8.first else { continue }
            names[first, default: []].append((Array(name.utf8), Array(value.utf8)))
        }
        let bytes = Array(text.utf8)
        var result: [UInt8] = []
        result.reserveCapacity(bytes.count)
        var index = 0
        while index < bytes.count {
            if let found = names[bytes[index]]?.first(where: { bytes[index...].starts(with: $0.name) }) {
                result += found.value
                index += found.name.count
            } else {
                result.append(bytes[index])
                index += 1
            }
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// All texts of a message.
    func fill(_ mail: inout MailRequest, by fill: (String?, String) throws(RequestError) -> String?)
        throws(RequestError)
    {
        mail.subject = try fill(mail.subject, "subject")
        mail.text = try fill(mail.text, "text")
        mail.html = try fill(mail.html, "html")
        mail.amp = try fill(mail.amp, "amp")
    }
}
