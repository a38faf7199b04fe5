internal import AdminTypes
internal import Configuration
internal import NodeServices

extension Endpoints {
    static let configurationRevision = QueryEndpoint<ConfigurationState>.peerOnly("GET", "config/revision")
    static let configurationOffer = QueryEndpoint<[String: ConfigurationSnapshot]>.peerOnly("GET", "config/offer")
    static let configurationStep = Endpoint<ConfigurationRolloutStep, ConfigurationAnswer.Node>
        .peerOnly("POST", "config/step")
}

extension ConfigurationRolloutStep: PeerRequest {}
