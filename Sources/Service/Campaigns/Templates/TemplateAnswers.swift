package import Templates

/// One version of a template, without its content. It is stored in this form.
package struct TemplateVersion: Codable, Hashable, Sendable {
    package var name: String
    /// The API key that the template belongs to; nil if all keys share the template.
    package var key: String?
    package var version: Int
    /// Aliases of the template, such as the ID that it had at a provider.
    package var ids: [String]
    /// A label by which requests can select this version, as at Mailgun.
    package var tag: String?
    package var dialect: Dialect
    package var bytes: Int
    package var by: String
    package var at: String
}

/// `GET /api/v1/templates`: the newest version of each template.
package struct TemplatesAnswer: Codable, Sendable {
    package var templates: [TemplateVersion]
}

package struct TemplateAnswer: Codable, Sendable {
    package var template: TemplateVersion
    package var content: TemplateContent
    /// Newest first.
    package var versions: [TemplateVersion]
}

/// The body of the POST requests under `/api/v1/templates`.
package struct TemplateRequest: Codable, Sendable {
    package enum CodingKeys: CodingKey { case name, key, ids, tag, content, keep, version, data, by }

    package var name: String?
    package var key: String?
    /// Other names of the template. If nil, the new version has the same ones as the previous version.
    package var ids: [String]?
    package var tag: String?
    package var content: TemplateContent?
    /// The fields of `content` to copy from the newest stored version, if there is one.
    package var keep: [String]?
    /// For a preview: `version` is a number or a tag, and `data` holds the template variables as a JSON object.
    package var version, data: String?
    package var by: String?

    package init() {}
}

package struct SavedTemplate: Codable, Sendable {
    package var template: TemplateVersion
    /// False if the newest stored version was already identical.
    package var changed: Bool
    /// The old versions that were deleted to stay within the limit on versions.
    package var deletedVersions: [Int]
    package var warnings: [String]?
}

package struct TemplatePreview: Codable, Sendable {
    package var subject, text, html: String?
    /// The first few template variables that had no value.
    package var missing: [String]
    /// Whether a message with this data would be rejected because of the missing values.
    package var rejected: Bool
}
