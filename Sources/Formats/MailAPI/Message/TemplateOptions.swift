internal import Primitives
internal import Templates
internal import Tracking

/// A request's choice of a stored template, and the data to render it with.
struct TemplateOptions: Sendable {
    /// Nil where templates are not available: for SMTP mail, and for Postmark's test token.
    var library: TemplateLibrary?
    /// The template's name or ID, and the request field that specified it.
    private(set) var reference: (name: String, field: String)?
    var version: String?
    /// The JSON objects with the template's data. A later object's members replace those of an earlier one.
    private(set) var jsonData: [(node: JSONNode, field: String)] = []
    /// Data that does not come from JSON.
    var values: [(name: String, value: TemplateValue)] = []
    /// As at SendGrid, the template wraps the request's subject and bodies, which replace `<%subject%>` and `<%body%>`.
    var wrapsRequestContent = false
    /// Whether to generate a plain-text body from the HTML if the template has none.
    var derivesTextFromHTML = false
    /// Whether some of `jsonData` is also stored as labels, as at Mailgun.
    var storesDataAsLabels = false

    /// Sets the template's name or ID, ignoring 0, which clients in typed languages send for no template.
    mutating func setName(_ name: String?, _ field: String) {
        if let name, !name.isEmpty, name != "0" { reference = (name, field) }
    }

    mutating func addData(_ node: JSONNode?, _ field: String) {
        if let node, !node.isEmpty { jsonData.append((node, field)) }
    }

    /// Rejects template data in a request without a template, because the data would be silently lost.
    func rejectUnusedData(without field: String) throws(RequestError) {
        guard reference == nil, let first = jsonData.first else { return }
        throw RequestError(.malformed, first.field, "has no effect without \(field)")
    }
}

extension MailRequest {
    /// Replaces the template by the subject and bodies that it renders. Call it after `fill`.
    mutating func renderTemplate() throws(RequestError) {
        guard let (name, field) = template.reference else { return }
        guard !hasRawContent else { throw RequestError(.malformed, field, "cannot be combined with a MIME message") }
        guard let library = template.library else {
            throw RequestError(.unknownTemplate, field, "stored templates need an API key (baton key add NAME)")
        }
        let (output, dialect) = try library.render(
            name, version: template.version, try templateData(library), field: field)
        if dialect.rejectsMissingValues, !output.missingVariables.isEmpty {
            throw RequestError(
                .malformed, template.jsonData.last?.field ?? field,
                "the template \(name) needs a value for \(output.missingVariables.joined(separator: ", "))")
        }
        if let rendered = output.parts[.subject], template.wrapsRequestContent || subject?.isEmpty != false {
            let limit = HeaderText.maximumValueBytes
            guard rendered.utf8.count <= limit else { throw .tooLong("subject", limit: limit) }
            let pieces = (try variables?.substituted(rendered) ?? rendered)
                .split(bytes: "<%subject%>", omittingEmptySubsequences: false)
            guard (pieces.count - 1) * (subject?.utf8.count ?? 0) <= limit else {
                throw .tooLong("subject", limit: limit)
            }
            subject = pieces.joined(separator: subject ?? "")
        }
        text = try body(output.parts[.text], besides: text, library, field)
        html = try body(output.parts[.html], besides: html, library, field)
        if template.derivesTextFromHTML, text?.lineStatistics.isBlank != false, let source = output.parts[.html] {
            text = try body(HTMLText(Array(source.utf8)).text + "\n", besides: nil, library, field)
        }
        // Substitution can multiply the rendered size.
        if library.isOnSharedThread, let syntax = variables?.syntax,
            !textParts.allSatisfy({ (try? $0.search(for: syntax).counts.isEmpty) == true })
        {
            try library.requireOwnThread()
        }
        unsubscribePlaceholders += dialect.unsubscribePlaceholders.values.sorted()
        areLabelsTemplateData = template.storesDataAsLabels
        template = TemplateOptions()
    }

    private func templateData(_ library: TemplateLibrary) throws(RequestError) -> [(name: String, value: TemplateValue)]
    {
        var members = template.values
        for (node, field) in template.jsonData {
            // Converting counts against the rendering budget: a request's messages may share large data, and each converts it.
            members += try TemplateValue(object: node, field, chargedTo: library) { text throws(RequestError) in
                // Mailgun's clients pass each recipient's values as `%recipient.name%`.
                guard let variables, variables.syntax == .mailgun, text.contains(bytes: "%recipient") else {
                    return text
                }
                let filled = try variables.substituted(text, limit: BodyText.maximumFieldBytes)
                try library.chargeRenderingBudget(
                    RenderingCost(steps: 16 + text.utf8.count / 4, bytes: filled.utf8.count))
                return filled
            }.members
        }
        return members
    }

    private func body(_ rendered: String?, besides own: MessagePart?, _ library: TemplateLibrary, _ field: String)
        throws(RequestError) -> MessagePart?
    {
        guard var rendered else { return own }
        if let own, !own.lineStatistics.isBlank, !template.wrapsRequestContent {
            throw RequestError(
                .malformed, own.requestFieldName, "the template already has this part; omit it from the request")
        }
        if template.wrapsRequestContent, let place = rendered.firstRange(bytes: "<%body%>", from: rendered.startIndex) {
            try library.chargeRenderingBudget(RenderingCost(steps: 0, bytes: own?.byteCount ?? 0))
            let inserted = own.map { String(decoding: $0.encodedContent.prefix($0.byteCount), as: UTF8.self) } ?? ""
            rendered.unicodeScalars.replaceSubrange(place, with: inserted.unicodeScalars)
        }
        return try MessagePart(EncodedContent(text: BodyText(Array(rendered.utf8))), field)
    }
}
