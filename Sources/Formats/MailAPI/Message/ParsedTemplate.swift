internal import Templates

/// A version of a template, ready to be rendered.
struct ParsedTemplate: Sendable {
    let template: Template
    let content: TemplateContent
    let defaults: [(name: String, value: TemplateValue)]

    /// - Parameter field: The request's field that names the template.
    init(_ content: TemplateContent, _ field: String) throws(RequestError) {
        do { template = try Template(content) } catch { throw RequestError(.malformed, field, error.description) }
        defaults = try TemplateValue(json: content.defaults ?? "{}", "defaults").members
        self.content = content
    }

    /// The memory that it takes. Parsed tags and defaults are far larger than their source.
    var estimatedBytes: Int { 2048 + 2 * content.size + 64 * (content.size - template.textByteCount) }
}
