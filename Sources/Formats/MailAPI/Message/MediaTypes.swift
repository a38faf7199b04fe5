internal import Primitives

/// Media types by file name extension, for attachments whose request names no type.
package struct MediaTypes: Sendable {
    static let unknown = "application/octet-stream"

    /// The types that are used when a request is parsed. They are part of `MailRequest.digest()`, so they must be the same on every
    /// node and in every version, whatever the system's table says.
    static let builtIn = MediaTypes(
        table: """
            application/json json
            application/pdf pdf
            application/zip zip
            image/gif gif
            image/jpeg jpeg jpg
            image/png png
            image/svg+xml svg
            text/calendar ics
            text/csv csv
            text/html html
            text/plain txt
            """)

    private var typesByExtension: [String: String] = [:]

    /// - Parameter table: In the format of /etc/mime.types: a type and its extensions on each line.
    package init(table: String) {
        for line in table.lowercased().utf8.split(separator: 0x0a) {
            let words = line.prefix { $0 != UInt8(ascii: "#") }.split { $0 <= 0x20 }.map { String(Substring($0)) }
            guard let type = words.first, MediaTypes.isUsable(type) else { continue }
            for name in words.dropFirst() where typesByExtension[name] == nil { typesByExtension[name] = type }
        }
    }

    /// Whether a type from the table can be used. Composite types cannot: a file name does not prove the content's structure.
    private static func isUsable(_ type: String) -> Bool {
        (try? MediaType(type, "")).map { !$0.isComposite && $0.parameters.isEmpty } ?? false
    }

    func type(ofFile name: String) -> String {
        name.split(atLast: ".").flatMap { typesByExtension[$0.after.lowercased()] } ?? MediaTypes.unknown
    }
}

/// The value of a `Content-Type` field (RFC 2045 §5.1).
struct MediaType: Sendable {
    private static let specials = Array(#"()<>@,;:\"/[]?="#.utf8)

    /// The type and subtype in lower case, such as `text/calendar`.
    var name: String
    var parameters: [NamedValue] = []

    init(name: String) { self.name = name }

    init(_ text: String, _ field: String) throws(RequestError) {
        let text = try HeaderText.unfolded(text, "the type of \(field)", limit: 4096)
        name = (text.split(atFirst: ";")?.before ?? text).trimmingBlanks.lowercased()
        let list = ParameterList(text)
        parameters = list.names.map { ($0, list.value($0) ?? "") }
        let words = name.split(bytes: "/", omittingEmptySubsequences: false)
        guard words.count == 2, (words + list.names).allSatisfy(MediaType.isToken),
            parameters.allSatisfy({ $0.value.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f } })
        else { throw RequestError(.malformed, field, "\"\(text)\" is not a media type such as text/csv") }
    }

    /// Whether this is a `message` or `multipart` type, which must not have a transfer encoding (RFC 2045 §6.4).
    var isComposite: Bool { name.hasPrefix("message/") || name.hasPrefix("multipart/") }

    subscript(parameter: String) -> String? {
        get { parameters.first { $0.name == parameter }?.value }
        set { parameters = parameters.filter { $0.name != parameter } + (newValue.map { [(parameter, $0)] } ?? []) }
    }

    var text: String {
        name + parameters.map { "; \($0)=\($0 != "name" && MediaType.isToken($1) ? $1 : $1.doubleQuoted)" }.joined()
    }

    private static func isToken(_ text: String) -> Bool {
        !text.isEmpty && text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && !specials.contains($0) }
    }
}
