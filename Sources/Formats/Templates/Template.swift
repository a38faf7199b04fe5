internal import Primitives

/// One version of a template, as it is stored.
package struct TemplateContent: Codable, Hashable, Sendable {
    /// The limit for all parts and the defaults together, in bytes. Amazon SES allows 500 kB.
    package static let maximumSize = 500 << 10

    package var dialect: Dialect
    package var subject, text, html: String?
    /// The name of a layout template. This template's text and HTML are inserted at the layout's `{{{@content}}}`.
    package var layout: String?
    /// A JSON object with default values for the names that a message's data lacks.
    package var defaults: String?

    package init(dialect: Dialect, subject: String? = nil, text: String? = nil, html: String? = nil) {
        (self.dialect, self.subject, self.text, self.html) = (dialect, subject, text, html)
    }

    package var size: Int { [subject, text, html, defaults].reduce(0) { $0 + ($1?.utf8.count ?? 0) } }

    package subscript(_ part: TemplatePart) -> String? {
        switch part {
        case .subject: subject
        case .text: text
        case .html: html
        }
    }
}

package struct RenderingCost: Sendable {
    package static let messageLimit = RenderingCost(steps: 2_000_000, bytes: 16 << 20)

    package var steps: Int
    package var bytes: Int

    package init(steps: Int, bytes: Int) { (self.steps, self.bytes) = (steps, bytes) }
}

/// A parsed template: Handlebars, in one of the providers' dialects.
package struct Template: Sendable {
    package struct Output: Sendable {
        /// The rendered parts. The subject is a single line.
        package var parts: [TemplatePart: String]
        /// The variables that the template printed but the data lacks, up to `Renderer.maximumMissingVariables`.
        package var missingVariables: [String]
        package var cost: RenderingCost
    }

    package let dialect: Dialect
    private var programs: [TemplatePart: Program] = [:]

    package init(_ content: TemplateContent) throws(TemplateError) {
        guard content.size <= TemplateContent.maximumSize else {
            throw TemplateError("the template has \(content.size) bytes; the limit is \(TemplateContent.maximumSize)")
        }
        guard content.text != nil || content.html != nil else { throw TemplateError("a template needs text or HTML") }
        dialect = content.dialect
        for part in TemplatePart.allCases {
            guard let source = content[part] else { continue }
            do { programs[part] = try Parser.parse(source, in: dialect) } catch { throw error.locating(in: part) }
        }
    }

    /// How many bytes of the source are plain text, which parsing only copies.
    package var textByteCount: Int { programs.values.reduce(0) { $0 + $1.textByteCount } }

    /// - Parameter layout: A template that encloses the result. It is rendered in this template's dialect.
    package func render(_ data: TemplateValue, in layout: Template? = nil, limits: RenderingCost = .messageLimit)
        throws(TemplateError) -> Output
    {
        var renderer = Renderer(dialect, limits: limits)
        var parts: [TemplatePart: String] = [:]
        for part in TemplatePart.allCases {
            guard let program = programs[part] else { continue }
            do throws(TemplateError) {
                parts[part] = try renderer.render(program, as: part, data, content: nil)
                guard part != .subject, let outer = layout?.programs[part] else { continue }
                parts[part] = try renderer.render(outer, as: part, data, content: parts[part])
            } catch {
                throw error.locating(in: part)
            }
        }
        // A line break in a value must not start another header field.
        parts[.subject] = parts[.subject]?.replacing(bytes: "\r\n", with: " ")
            .escapingScalars { $0.value < 0x20 || $0.value == 0x7f ? " " : nil }.trimmingScalars { $0 == " " }
        return Output(parts: parts, missingVariables: renderer.missingVariables, cost: renderer.cost)
    }
}

extension TemplateError {
    fileprivate func locating(in part: TemplatePart) -> TemplateError {
        var error = self
        error.part = part
        return error
    }
}
