extension Setting {
    /// The top-level keys, in the order in which they are read and shown.
    static let topLevel: [Setting] = [
        node, cluster, smtp, upstreams, routes, routing, delivery, suppressions, admin, health, http, log, feedback,
        dns,
        dkim, history, api, rewrite, events, tracking, recipients, senderReputation, canary, variables,
    ]

    static let all = topLevel.flattened

    /// `Configuration.parse` reads this key before all others.
    static let variables = Setting(
        key: "variables",
        documentation:
            "at the top level: lets any string value refer to the environment; otherwise `${` is ordinary text",
        example: .commented("true"), defaultValue: "false")
}
