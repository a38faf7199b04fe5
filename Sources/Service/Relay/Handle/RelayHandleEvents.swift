package import EventStore
package import Suppressions

package struct EventServices: Sendable {
    package let log: EventLog
    package let unsubscriptions: Unsubscriptions
    package let trackingKeys: TrackingKeyStore
}

extension RelayHandle {
    package var deliveryReportingUpstreams: Set<String> { host.reportingUpstreams }

    package func eventServices() async -> EventServices {
        await onLoop { [host] in
            // A command may have added a webhook just now.
            host.eventHost.syncWebhookSenders()
            return EventServices(
                log: host.eventHost.eventLog, unsubscriptions: Unsubscriptions(store: host.storeHost.store),
                trackingKeys: host.storeHost.trackingKeys)
        }
    }
}
