internal import Primitives
internal import Templates

/// The calls with which deployment scripts manage templates at Amazon SES, in both versions of its API.
enum SESTemplateCalls {
    static var routes: [AccountCall.Route] {
        [
            .init("GET", "/v2/email/templates") { call in
                let page = try await page(
                    after: call.queryValue("NextToken"), call.queryValue("PageSize"), call.account)
                let items = page.items.map {
                    ["TemplateName": $0.name, "CreatedTimestamp": $0.created.unixSeconds] as JSON
                }
                return .object((["TemplatesMetadata": items] as JSON).adding("NextToken", page.nextCursor))
            },
            .init("POST", "/v2/email/templates") { try await save($0, isNew: true) },
            .init("PUT", "/v2/email/templates/*") { try await save($0, isNew: false) },
            .init("GET", "/v2/email/templates/*") { call in
                let content = try await template(call.lastPathParameter, call.account)
                let parts = ([:] as JSON).adding("Subject", content.subject).adding("Text", content.text).adding(
                    "Html", content.html)
                return .object(["TemplateName": call.lastPathParameter, "TemplateContent": parts])
            },
            .init("DELETE", "/v2/email/templates/*") { call in
                _ = try await template(call.lastPathParameter, call.account)
                try await call.account.removeTemplate(call.lastPathParameter)
                return .object([:])
            },
        ]
    }

    private static func save(_ call: CallContext, isNew: Bool) async throws -> MailAPIAnswer {
        var body = try call.body()
        let name = isNew ? try body.text("TemplateName") ?? "" : call.lastPathParameter
        guard var parts = try body.object("TemplateContent") else {
            throw RequestError(.malformed, "TemplateContent", "is missing")
        }
        let content = try TemplateContent(
            dialect: .ses, subject: parts.text("Subject"), text: parts.text("Text"), html: parts.text("Html"))
        body.ignore("Tags")
        try parts.rejectUnreadFields()
        try body.rejectUnreadFields()
        try await call.account.saveTemplate(name, content, isNew: isNew)
        return .object([:])
    }

    static var handlersByAction: [String: SESQueryCalls.ActionHandler] {
        typealias Calls = SESQueryCalls
        return [
            "CreateTemplate": { try await save($0, $1, isNew: true) },
            "UpdateTemplate": { try await save($0, $1, isNew: false) },
            "GetTemplate": { parameters, account in
                let name = parameters.value("TemplateName") ?? ""
                let content = try await template(name, account)
                let parts = [
                    ("TemplateName", name), ("SubjectPart", content.subject), ("TextPart", content.text),
                    ("HtmlPart", content.html),
                ]
                return Calls.element(
                    "Template",
                    parts.compactMap { name, text in text.map { Calls.element(name, $0.xmlEscapedKeepingLineBreaks) } }
                        .joined())
            },
            // In SES v1, deleting a template that does not exist succeeds.
            "DeleteTemplate": { parameters, account in
                let name = parameters.value("TemplateName") ?? ""
                if try await account.template(name, version: nil) != nil { try await account.removeTemplate(name) }
                return ""
            },
            "ListTemplates": { parameters, account in
                let page = try await page(after: parameters.value("NextToken"), parameters.value("MaxItems"), account)
                let members = page.items.map {
                    Calls.element(
                        "member",
                        Calls.element("Name", $0.name.xmlEscaped)
                            + Calls.element("CreatedTimestamp", $0.created.rfc3339))
                }
                return Calls.element("TemplatesMetadata", members.joined())
                    + (page.nextCursor.map { Calls.element("NextToken", $0.xmlEscaped) } ?? "")
            },
        ]
    }

    private static func save(_ parameters: SESQueryCalls.Parameters, _ account: any Account, isNew: Bool) async throws
        -> String
    {
        let content = TemplateContent(
            dialect: .ses, subject: parameters.value("Template.SubjectPart"),
            text: parameters.value("Template.TextPart"),
            html: parameters.value("Template.HtmlPart"))
        try await account.saveTemplate(parameters.value("Template.TemplateName") ?? "", content, isNew: isNew)
        return ""
    }

    private static func template(_ name: String, _ account: any Account) async throws -> TemplateContent {
        guard let content = try await account.template(name, version: nil) else {
            throw RequestError(.unknownTemplate, "Template \(name) does not exist.")
        }
        return content
    }

    private static func page(after: String?, _ size: String?, _ account: any Account) async throws -> Page<
        (name: String, created: WallTime)
    > {
        let limit = try CallContext.integerParameter(size, "the page size", in: 1...100) ?? 10
        return Page(try await account.templates(), after: after, limit: limit, key: \.name)
    }
}

extension String {
    /// The text escaped as XML element content, keeping its line breaks and tabs.
    fileprivate var xmlEscapedKeepingLineBreaks: String {
        escapingScalars { "\t\n\r".unicodeScalars.contains($0) ? "&#\($0.value);" : String($0).xmlEscaped }
    }
}
