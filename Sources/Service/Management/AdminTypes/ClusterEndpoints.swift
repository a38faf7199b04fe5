package import ClusterStatus
package import HTTP
package import NodeServices

extension Endpoints {
    package static let currentUser = QueryEndpoint<CurrentUserAnswer>.get("me", .read, "the token's user and role")
    package static let time = QueryEndpoint<HTTPResponse>.get("time", .read, "the node's system clock, as text")
    package static let status = QueryEndpoint<StatusAnswer>.get("status", .read, "baton status")
    package static let nodes = QueryEndpoint<NodesAnswer>.get("nodes", .read, "baton nodes")
    package static let journals = QueryEndpoint<JournalsAnswer>.get("journals", .read, "baton journals")
    package static let clusterEvents = Endpoint<Query<EventsParameter>, ClusterEventsAnswer>
        .get("events", .read, "baton events")
    package static let examination = QueryEndpoint<ExaminationAnswer>.get("examination", .read, "baton doctor")
    package static let sendingSetup = Endpoint<Query<SendingParameter>, SendingSetupAnswer>
        .get("sending", .read, "each node's source addresses and DKIM keys, for `domain check`")
    package static let salvagePlan = QueryEndpoint<SalvageAnswer>.get("salvage", .read, "baton journal salvage")
    package static let drainCheck = QueryEndpoint<DrainCheckAnswer>
        .get("nodes/{name}/drain", .read, "baton drain --check")
    package static let drainNode = Endpoint<DrainRequest, DoneAnswer>
        .post("nodes/{name}/drain", .operate, audit: "drain")
    package static let resumeNode = Endpoint<Attribution, DoneAnswer>
        .post("nodes/{name}/resume", .operate, audit: "resume")
    package static let removeNode = Endpoint<NodeRemovalRequest, DoneAnswer>
        .post(
            "nodes/{name}/remove", .administer, "one step of `node remove`; repeat it until `done`",
            audit: "node remove")
    package static let forgetNode = Endpoint<ForgetNodeRequest, DoneAnswer>
        .post("nodes/{name}/forget", .administer, audit: "node forget")
    package static let salvage = Endpoint<SalvageRequest, DoneAnswer>
        .post("salvage", .administer, "baton journal salvage --accept-loss", audit: "journal salvage")
        .acceptingNestedFields([SalvageAnswer.LostDisk.CodingKeys.node, SalvageAnswer.LostDisk.CodingKeys.disk])
    package static let reload = Endpoint<Attribution, ReloadAnswer>.post("reload", .administer, audit: "reload")
    package static let reloadAll = Endpoint<ConfigurationRequest, ConfigurationAnswer>
        .post("config/reload", .administer, "baton reload --all", audit: "reload", dryRun: .supported)
        .acceptingFields()
    package static let applyConfiguration = Endpoint<ConfigurationRequest, ConfigurationAnswer>
        .post("config/apply", .administer, audit: "config apply", dryRun: .supported)
    package static let rollBackConfiguration = Endpoint<ConfigurationRequest, ConfigurationAnswer>
        .post("config/rollback", .administer, audit: "config rollback", dryRun: .supported)
        .acceptingFields(.reason)
    package static let finalize = Endpoint<FinalizeVersionRequest, DoneAnswer>
        .post("cluster/finalize", .administer, audit: "cluster finalize")
    package static let acceptLoss = Endpoint<Attribution, DoneAnswer>
        .post("cluster/accept-loss", .administer, audit: "cluster accept-loss")
    package static let audit = Endpoint<Query<AuditParameter>, AuditAnswer>
        .get("audit", .read, "baton audit")
}

extension SalvageRequest: EndpointRequest {
    package static let fields = BodyField.all(in: Self(lost: [.init(node: "", disk: "")]))

    package init(body: JSONBody) throws(ServiceError) {
        self = try body.decode(like: #"{"lost": [{"node", "disk"}]}, as returned by GET"#)
    }
}

extension ConfigurationRequest: MultiEndpointRequest {
    package static let fields = BodyField.all(in: Self())

    package init(body: JSONBody) throws(ServiceError) {
        self = body.isEmpty ? Self() : try body.decode(like: #"{"dryRun": true}"#)
    }
}

package enum EventsParameter: String, QueryParameter { case after, limit }

package enum SendingParameter: String, QueryParameter { case domain }

package enum AuditParameter: String, QueryParameter { case since, by, text, before, limit }
