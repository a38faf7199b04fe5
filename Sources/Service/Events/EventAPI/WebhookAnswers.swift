/// `GET /api/v1/webhooks`, without secrets.
package struct WebhooksAnswer: Codable, Hashable, Sendable {
    package struct Endpoint: Codable, Hashable, Sendable {
        package var name: String
        package var url: String
        package var format: String
        package var users: [String]
        package var events: [String]
        package var batch: Int
        package var concurrency: Int
        package var allowPrivate: Bool
        package var by: String
        package var at: String
        /// `delivered`, `waiting` and `dropped` count events.
        package var delivered: Int
        package var waiting: Int
        package var dropped: Int
        package var failingSince: String?
        package var lastError: String?
    }

    package var webhooks: [Endpoint]
}

package struct WebhookSettings: Codable, Hashable, Sendable {
    package var name: String
    package var url: String?
    package var format: String?
    package var users: [String]?
    package var events: [String]?
    package var batch: Int?
    package var concurrency: Int?
    package var allowPrivate: Bool?
    /// Updates an existing webhook, which keeps its backlog and the settings that the request omits.
    package var replace: Bool?
    package var newSecret: Bool?
    /// A signing secret that the application already has, to use instead of a generated one.
    package var secret: String?
    package var by: String?

    package init(name: String, url: String?) { (self.name, self.url) = (name, url) }
}

package struct AddedWebhookAnswer: Codable, Hashable, Sendable {
    package var name: String
    /// The key with which the receiver verifies requests. Nil if the format has no signatures, or if `secretKept` is true.
    package var secret: String?
    package var secretKept: Bool?
}

/// The body of `POST /api/v1/webhooks/NAME/test`, `replay` and `remove`.
package struct WebhookActionRequest: Codable, Hashable, Sendable {
    package enum CodingKeys: CodingKey { case event, since, until, by }

    package var event: String?
    package var since: String?
    package var until: String?
    package var by: String?

    package init(by: String?) { self.by = by }
}
