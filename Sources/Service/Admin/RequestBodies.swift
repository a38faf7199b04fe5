internal import Accounts
internal import Backup
internal import Campaigns
internal import Configuration
internal import Events
internal import HTTP
internal import NodeServices
internal import QueueControl

/// Decodes JSON request bodies into the services' parameter types.
extension HTTPRequest {
    func suppressions() throws(ServiceError) -> SuppressionsRequest {
        try json(like: #"{"suppressions": [{"address": "ann@example.net", "reason": "unsubscribed"}]}"#)
    }

    func unsubscribes() throws(ServiceError) -> UnsubscribesRequest {
        try json(like: #"{"unsubscribes": [{"address": "ann@example.net", "user": "shop", "list": "news"}]}"#)
    }

    func credential() throws(ServiceError) -> CredentialRequest {
        try json(like: #"{"name": "shop", "senders": ["shop@example.com"]}"#)
    }

    func domain() throws(ServiceError) -> DomainRequest {
        body.isEmpty ? DomainRequest() : try json(like: #"{"name": "example.com", "subdomains": true}"#)
    }

    func template() throws(ServiceError) -> TemplateRequest {
        if body.isEmpty { return TemplateRequest() }
        let asked: TemplateRequest = try json(
            like: #"{"name": "welcome", "content": {"dialect": "baton", "text": "Hello {{name}}"}}"#)
        if let key = asked.key, let problem = UsersFile.problem(of: key) { throw ServiceError("key: \(problem)") }
        return asked
    }

    func restore() throws(ServiceError) -> RestoreRequest {
        try json(like: #"{"manifest": {…}}, as baton backup --json prints it"#)
    }

    func webhookAction() throws(ServiceError) -> WebhookAction {
        body.isEmpty ? WebhookAction(by: nil) : try json(like: #"{"since": "2h"}"#)
    }
}
