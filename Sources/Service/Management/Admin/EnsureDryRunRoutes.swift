internal import Accounts
internal import AdminTypes
internal import Alerts
internal import Campaigns
internal import EventAPI
internal import NodeServices
internal import QueueControl

extension AdminAPI {
    /// The routes whose handlers honour a dry run of `EnsureMode`. Any other handler would make its change.
    static let pathsWithEnsureDryRun: Set<String> = {
        let endpoints: [EndpointDescription] = [
            Endpoints.addKey.description, Endpoints.removeKey.description,
            Endpoints.addUser.description, Endpoints.removeUser.description,
            Endpoints.addDomain.description, Endpoints.removeDomain.description,
            Endpoints.addWebhook.description, Endpoints.removeWebhook.description,
            Endpoints.addAlert.description, Endpoints.removeAlert.description,
            Endpoints.addTemplate.description, Endpoints.removeTemplate.description,
            Endpoints.addContacts.description, Endpoints.removeContacts.description,
            Endpoints.setListTitle.description, Endpoints.removeList.description,
            Endpoints.addSegment.description, Endpoints.removeSegment.description,
            Endpoints.addSuppressions.description, Endpoints.removeSuppressions.description,
            Endpoints.addUnsubscribes.description, Endpoints.removeUnsubscribes.description,
            Endpoints.setRule.description, Endpoints.removeRule.description, Endpoints.releaseRule.description,
            Endpoints.liftBans.description, Endpoints.removeNode.description, Endpoints.forgetNode.description,
        ]
        return Set(endpoints.map(\.path))
    }()
}
