package import NodeServices

/// Lists, their contacts and segments, and broadcasts. The operations are in the folders Lists and Broadcasts.
package struct CampaignService: Service {
    package let services: NodeServices
    package let caller: Caller
    let broadcastHost: BroadcastHost
    /// If set, the caller may access only the lists and broadcasts of this API key.
    let apiKey: String?

    package init(_ host: BroadcastHost, for caller: Caller, apiKey: String? = nil) {
        (services, self.broadcastHost, self.caller, self.apiKey) = (host.services, host, caller, apiKey)
    }

    /// The API key whose lists and broadcasts a request is limited to; nil for all.
    func effectiveAPIKey(_ requested: String?) throws(ServiceError) -> String? {
        guard let apiKey else { return requested }
        guard requested ?? apiKey == apiKey else {
            throw ServiceError("key: an API key can use only its own lists", .forbidden)
        }
        return apiKey
    }
}
