internal import AdminTypes
internal import HTTP
internal import NodeServices

extension Endpoints {
    static let configurationRevision = QueryEndpoint<ConfigurationRevision>.peer("GET", "config/revision")
    static let configurationOffer = QueryEndpoint<[String: ConfigurationSnapshot]>.peer("GET", "config/offer")
    static let configurationStep = Endpoint<ConfigurationStep, ConfigurationAnswer.Node>
        .peer("POST", "config/step")
}

extension ConfigurationStep: PeerRequest {}
