package import NodeServices

/// An HTTP API that serves lists and broadcasts. Both the admin API and the sending API conform, with the same paths.
package protocol CampaignAPI: Sendable {
    func campaigns(_ request: RoutedRequest) -> CampaignService
}

extension CampaignAPI {
    package static var campaignRoutes: [HTTPRoute<Self>] { lists + broadcasts }

    private static var lists: [HTTPRoute<Self>] {
        [
            .bind(Endpoints.lists) { try await $0.campaigns($1).lists(key: $1.value("key")) },
            .bind(Endpoints.list) { try await $0.campaigns($1).list($1.parameter, key: $1.value("key")) },
            .bind(Endpoints.contacts) {
                try $1.checkQuery("key", "email", "after", "limit")
                return try await $0.campaigns($1).contacts(
                    of: $1.parameter, key: $1.value("key"), address: $1.value("email"), after: $1.value("after") ?? "",
                    limit: $1.value("email") == nil ? $1.limit(otherwise: 100) : 1)
            },
            .bind(Endpoints.previewSegment) {
                try $1.checkQuery("key", "segment", "limit")
                return try await $0.campaigns($1).preview(
                    $1.value("segment"), of: $1.parameter, key: $1.value("key"), limit: $1.limit(otherwise: 10))
            },
            .bind(Endpoints.removeList) { try await $0.campaigns($1).removeList($1.parameter, key: $2.key) },
            .bind(Endpoints.addContacts) {
                try await $0.campaigns($1).addContacts($2.contacts, to: $1.parameter, key: $2.key, dryRun: $2.dryRun)
            },
            .bind(Endpoints.removeContacts) {
                try await $0.campaigns($1).removeContacts($2.emails, from: $1.parameter, key: $2.key, dryRun: $2.dryRun)
            },
            .bind(Endpoints.setListTitle) {
                try await $0.campaigns($1).setTitle($2.title, of: $1.parameter, key: $2.key)
            },
            .bind(Endpoints.addSegment) {
                try await $0.campaigns($1).addSegment($2.name, filter: $2.filter, to: $1.parameter, key: $2.key)
            },
            .bind(Endpoints.removeSegment) {
                try await $0.campaigns($1).removeSegment($2.name, from: $1.parameter, key: $2.key)
            },
        ]
    }

    private static var broadcasts: [HTTPRoute<Self>] {
        [
            .bind(Endpoints.broadcasts) {
                try await $0.campaigns($1).broadcasts(
                    key: $1.value("key"), before: $1.value("before"), limit: $1.limit(otherwise: 20))
            },
            .bind(Endpoints.broadcast) { try await $0.campaigns($1).broadcast($1.parameter) },
            .bind(Endpoints.broadcastReport) { try await $0.campaigns($1).broadcastReport($1.parameter) },
            .bind(Endpoints.broadcastRecipients) {
                try await $0.campaigns($1).recipients(ofBroadcast: $1.parameter, before: $1.value("before"))
            },
            .bind(Endpoints.startBroadcast) { try await $0.campaigns($1).startBroadcast($2) },
            .bind(Endpoints.testBroadcast) { try await $0.campaigns($1).testBroadcast($2.broadcast) },
            .bind(Endpoints.pauseBroadcast) { try await $0.campaigns($1).pauseBroadcast($1.parameter, isPaused: true) },
            .bind(Endpoints.resumeBroadcast) {
                try await $0.campaigns($1).pauseBroadcast($1.parameter, isPaused: false)
            },
            .bind(Endpoints.cancelBroadcast) { try await $0.campaigns($1).cancelBroadcast($1.parameter) },
        ]
    }
}

extension RoutedRequest {
    /// Rejects other parameters, because a misspelt one would select the whole list.
    fileprivate func checkQuery(_ names: String...) throws(ServiceError) {
        guard let unknown = query.first(where: { !names.contains($0.name) }) else { return }
        throw ServiceError("\(unknown.name.prefix(100)): unknown parameter; expected \(names.joined(separator: ", "))")
    }
}

/// A body that rejects every unknown field, because a misspelt one could send mail to the wrong people.
package protocol CampaignRequest: StrictRequest {}

extension CampaignRequest {
    package static var checksOwnFields: Bool { true }
}
