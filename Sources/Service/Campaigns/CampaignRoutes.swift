package import NodeServices

/// An HTTP API that serves lists and broadcasts. Both the admin API and the sending API conform, with the same paths.
package protocol CampaignAPI: Sendable {
    func campaignService(_ request: RoutedRequest) -> CampaignService
}

extension CampaignAPI {
    package static var campaignRoutes: [HTTPRoute<Self>] { listRoutes + broadcastRoutes }

    private static var listRoutes: [HTTPRoute<Self>] {
        [
            .bind(Endpoints.lists) { try await $0.campaignService($1).lists(key: $2[.key]) },
            .bind(Endpoints.list) { try await $0.campaignService($1).list($1.pathParameter, key: $2[.key]) },
            .bind(Endpoints.contacts) {
                try $2.rejectUnknownParameters()
                return try await $0.campaignService($1).contacts(
                    of: $1.pathParameter, key: $2[.key], address: $2[.email], after: $2[.after] ?? "",
                    limit: $2[.email] == nil ? $1.limit(otherwise: 100) : 1)
            },
            .bind(Endpoints.previewSegment) {
                try $2.rejectUnknownParameters()
                return try await $0.campaignService($1).preview(
                    $2[.segment], of: $1.pathParameter, key: $2[.key], limit: $1.limit(otherwise: 10))
            },
            .bind(Endpoints.removeList) { try await $0.campaignService($1).removeList($1.pathParameter, key: $2.key) },
            .bind(Endpoints.addContacts) {
                try await $0.campaignService($1).addContacts(
                    $2.contacts, to: $1.pathParameter, key: $2.key, dryRun: $2.dryRun)
            },
            .bind(Endpoints.removeContacts) {
                try await $0.campaignService($1).removeContacts(
                    $2.emails, from: $1.pathParameter, key: $2.key, dryRun: $2.dryRun)
            },
            .bind(Endpoints.setListTitle) {
                try await $0.campaignService($1).setTitle($2.title, of: $1.pathParameter, key: $2.key)
            },
            .bind(Endpoints.addSegment) {
                try await $0.campaignService($1).addSegment(
                    $2.name, filter: $2.filter, to: $1.pathParameter, key: $2.key)
            },
            .bind(Endpoints.removeSegment) {
                try await $0.campaignService($1).removeSegment($2.name, from: $1.pathParameter, key: $2.key)
            },
        ]
    }

    private static var broadcastRoutes: [HTTPRoute<Self>] {
        [
            .bind(Endpoints.broadcasts) {
                try await $0.campaignService($1).broadcasts(
                    key: $2[.key], before: $2[.before], limit: $1.limit(otherwise: 20))
            },
            .bind(Endpoints.broadcast) { try await $0.campaignService($1).broadcast($1.pathParameter) },
            .bind(Endpoints.broadcastReport) { try await $0.campaignService($1).broadcastReport($1.pathParameter) },
            .bind(Endpoints.broadcastRecipients) {
                try await $0.campaignService($1).recipients(ofBroadcast: $1.pathParameter, before: $2[.before])
            },
            .bind(Endpoints.startBroadcast) { try await $0.campaignService($1).startBroadcast($2) },
            .bind(Endpoints.testBroadcast) { try await $0.campaignService($1).testBroadcast($2.broadcast) },
            .bind(Endpoints.pauseBroadcast) { try await $0.campaignService($1).pauseBroadcast($1.pathParameter) },
            .bind(Endpoints.resumeBroadcast) { try await $0.campaignService($1).resumeBroadcast($1.pathParameter) },
            .bind(Endpoints.cancelBroadcast) { try await $0.campaignService($1).cancelBroadcast($1.pathParameter) },
        ]
    }
}

extension Query {
    /// Rejects other parameters, because a misspelt one would select the whole list.
    fileprivate func rejectUnknownParameters() throws(ServiceError) {
        let names = Name.allCases.map(\.rawValue)
        guard let unknown = items.first(where: { !names.contains($0.name) }) else { return }
        throw ServiceError("\(unknown.name.prefix(100)): unknown parameter; expected \(names.joined(separator: ", "))")
    }
}

/// A body that rejects every unknown field, because a misspelt one could send mail to the wrong people.
package protocol CampaignRequest: StrictRequest {}

extension CampaignRequest {
    package static var checksOwnFields: Bool { true }
}
