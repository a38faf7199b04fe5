internal import Primitives

/// One recipient's values for the placeholders of a message. As at the providers, values are inserted without HTML escaping.
struct Variables: Sendable {
    let syntax: PlaceholderSyntax
    /// The request's field that holds the values, for error messages.
    let requestFieldName: String
    /// The recipient whom the values are for, for error messages; may be empty.
    var recipient = ""
    /// The memory used by the values, in bytes, plus the size of input that was processed and then discarded.
    var byteCount = 0
    private var values: [[UInt8]: [UInt8]] = [:]

    init(_ syntax: PlaceholderSyntax, _ field: String) {
        self.syntax = syntax
        self.requestFieldName = field
    }

    /// SendGrid's substitutions, whose names are the placeholders.
    init(literal pairs: [NamedValue], _ field: String) throws(RequestError) {
        guard pairs.count <= PlaceholderSyntax.maximumCount,
            pairs.allSatisfy({ $0.name.utf8.count <= PlaceholderSyntax.maximumLength })
        else {
            throw RequestError(
                .tooLarge, field,
                "expected at most \(PlaceholderSyntax.maximumCount) names of at most \(PlaceholderSyntax.maximumLength) bytes"
            )
        }
        self.init(PlaceholderSyntax(pairs.map(\.name)), field)
        for (name, value) in pairs { set(name, value) }
    }

    mutating func set(_ name: String, _ value: String) {
        values[Array(name.utf8)] = Array(value.utf8)
        byteCount += name.utf8.count + value.utf8.count + 64
    }

    /// Adds an object's members, naming nested ones like `order.number`. Non-empty lists get no value, so using one is an error.
    mutating func add(_ node: JSONNode, prefix: String = "") throws(RequestError) {
        guard case .object(let members) = node else {
            if node.isEmpty { return }
            throw RequestError(.malformed, requestFieldName, "expected an object, got \(node.typeDescription)")
        }
        byteCount += 8 * members.count
        for (name, value) in members where prefix.utf8.count + name.utf8.count < PlaceholderSyntax.maximumLength {
            if case .object = value { try add(value, prefix: "\(prefix)\(name).") }
            if let text = try value.scalarText("\(requestFieldName).\(name)") ?? (value.isEmpty ? "" : nil) {
                set(prefix + name, text)
            }
        }
    }

    func isDefined(_ placeholder: String) -> Bool { value(of: Array(placeholder.utf8)) != nil }

    /// All values as text, each paired with `requestFieldName` instead of its own name.
    var texts: [NamedValue] { values.values.map { (requestFieldName, String(decoding: $0, as: UTF8.self)) } }

    /// Nil if the placeholder has no value.
    func value(of placeholder: [UInt8]) -> [UInt8]? {
        switch syntax {
        case .literal: return values[placeholder]
        case .mailgun: return values[Array(placeholder.dropFirst().dropLast())]
        case .braces:
            let name = String(decoding: placeholder, as: UTF8.self)
                .trimmingScalars { $0 == "{" || $0 == "}" || $0.properties.isWhitespace }
            return values[Array(name.utf8)]
        }
    }

    /// Throws if the placeholder has no value, because the recipient would otherwise see the raw placeholder.
    func requiredValue(of placeholder: [UInt8]) throws(RequestError) -> [UInt8] {
        if let value = value(of: placeholder) { return value }
        let name = String(decoding: placeholder, as: UTF8.self)
        throw RequestError(
            .malformed, requestFieldName,
            "\(name) has no value\(recipient.isEmpty ? "" : " for \(recipient)"); baton substitutes plain values only")
    }

    /// Replaces the placeholders in a short text. Those in bodies are replaced later, while the message is written.
    func substituted(_ text: String, limit: Int = HeaderText.maximumValueBytes) throws(RequestError) -> String {
        guard !text.isEmpty else { return text }
        var reader = PlaceholderReader(EncodedContent(text: BodyText(Array(text.utf8))), syntax)
        var (result, isChanged) = ([UInt8](), false)
        while let piece = reader.next() {
            try reader.checkComparisonLimit(requestFieldName)
            switch piece {
            case .text(let bytes): result += bytes
            case .placeholder(let name):
                result += try requiredValue(of: name)
                isChanged = true
            }
            guard !isChanged || result.count <= limit else {
                throw RequestError(.tooLarge, requestFieldName, "would make a field longer than \(limit) bytes")
            }
        }
        return isChanged ? String(decoding: result, as: UTF8.self) : text
    }
}

extension MailRequest {
    /// Substitutes in every field but the addresses. The bodies keep their placeholders until they are written.
    mutating func substitute(_ variables: Variables) throws(RequestError) {
        if case .literal(let names) = variables.syntax, names.isEmpty { return }
        self.variables = variables
        var (total, discarded) = (0, 0)
        func filled(_ text: String) throws(RequestError) -> String {
            let result = try variables.substituted(text)
            total += max(text.utf8.count, result.utf8.count)
            discarded += max(0, text.utf8.count - result.utf8.count)
            guard total <= MailRequest.maximumHeaderBytes else {
                throw .tooLong("headers", limit: MailRequest.maximumHeaderBytes)
            }
            return result
        }
        func named(_ mailbox: Mailbox) throws(RequestError) -> Mailbox {
            var mailbox = mailbox
            try mailbox.setName(try filled(mailbox.name), variables.requestFieldName)
            return mailbox
        }
        from = try from.map(named)
        (to, cc, replyTo) = try (to.map(named), cc.map(named), replyTo.map(named))
        subject = try subject.map(filled)
        for index in headers.indices { headers[index].value = try filled(headers[index].value) }
        try substituteInLabels(filled)
        tags = try tags.map(filled)
        for index in attachments.indices { try attachments[index].setName(try filled(attachments[index].name)) }
        discardedHeaderBytes += discarded
    }
}
