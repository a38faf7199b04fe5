internal import Configuration
internal import HTTP
package import NodeServices
internal import Templates

extension Endpoints {
    package static let templates = QueryEndpoint<TemplatesAnswer>.get("templates", .read, "baton template list")
    package static let template = Endpoint<Query<TemplateParameter>, TemplateAnswer>
        .get("templates/{name}", .read, "baton template show")
    package static let addTemplate = Endpoint<TemplateRequest, SavedTemplate>
        .post("templates", .operate, audit: "template add")
        .acceptingFields(.name, .key, .ids, .tag, .keep, .content)
    package static let previewTemplate = Endpoint<TemplateRequest, TemplatePreview>
        .post("templates/preview", .operate, audit: "template preview")
        .acceptingFields(.name, .key, .version, .content, .data).acceptingNestedFields([])
    package static let removeTemplate = Endpoint<TemplateRequest, DoneAnswer>
        .post("templates/{name}/remove", .operate, audit: "template remove")
        .acceptingFields(.key)
}

extension TemplateRequest: MultiEndpointRequest {
    package static var fields: [BodyField] {
        var sample = Self()
        sample.content = TemplateContent(dialect: .baton)
        return BodyField.all(in: sample)
    }

    package init(body: JSONBody) throws(ServiceError) {
        self =
            body.isEmpty
            ? Self()
            : try body.decode(like: #"{"name": "welcome", "content": {"dialect": "baton", "text": "Hello {{name}}"}}"#)
        if let key, let problem = UsersFile.problem(of: key) { throw ServiceError("key: \(problem)") }
    }
}

package enum TemplateParameter: String, QueryParameter { case key, version }
