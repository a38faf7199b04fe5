/// The differences between the template languages of the providers (`templates.md`).
package enum Dialect: String, Codable, CaseIterable, Sendable {
    case baton, sendgrid, ses, mailgun, postmark, resend

    /// Whether `{{name}}` escapes its value for HTML.
    func escapesHTML(in part: TemplatePart) -> Bool {
        switch self {
        case .baton, .mailgun, .postmark: part == .html
        case .sendgrid: true
        case .ses, .resend: false
        }
    }

    /// Whether a message is rejected if a value that it prints is missing.
    package var rejectsMissingValues: Bool { self == .ses || self == .resend }

    /// The variables that mean an unsubscribe link unless the data defines them, each with the placeholder that it renders as.
    package var unsubscribePlaceholders: [String: String] {
        switch self {
        case .baton: ["unsubscribe_url": "{{unsubscribe_url}}"]
        case .sendgrid:
            ["unsubscribe": "%asm_group_unsubscribe_raw_url%", "unsubscribe_preferences": "%asm_preferences_raw_url%"]
        case .ses: ["amazonSESUnsubscribeUrl": "{{amazonSESUnsubscribeUrl}}"]
        case .mailgun: [:]
        case .postmark: ["pm:unsubscribe": "{{{pm:unsubscribe}}}"]
        case .resend: ["RESEND_UNSUBSCRIBE_URL": "{{{RESEND_UNSUBSCRIBE_URL}}}"]
        }
    }

    /// The names that rendering leaves as placeholders, for tracking to fill in.
    var trackingPlaceholders: [String: String] {
        unsubscribePlaceholders.merging(self == .ses ? ["ses:openTracker": "{{ses:openTracker}}"] : [:]) { $1 }
    }
}

package enum TemplatePart: String, CaseIterable, Sendable { case subject, text, html }
