import Crashes
import EventLoop
import EventStore
import Primitives
import Store
import TestSupport

@testable import DataDirectory
@testable import MailHistory
@testable import Relay
@testable import Suppressions

/// The real stores of a node without peers, in a temporary directory.
final class FixedStores: Sendable {
    let stores: NodeStores
    let events: EventServices
    private let directory: TemporaryDirectory

    init(of name: String) {
        guard let directory = try? TemporaryDirectory() else { preconditionFailure("no temporary directory") }
        let environment = Store.Environment(
            now: { Now(instant: Clock.instant(), wall: FixedSource.time) }, send: { _, _ in }, onChange: { _ in },
            onFailure: { _ in })
        func open(_ channel: StoreChannel) -> Store { channel.makeStore(in: directory.path, peers: [], environment) }
        let main = open(.store)
        self.directory = directory
        stores = NodeStores(
            main: main, audit: open(.audit), requests: open(.requests),
            suppressions: SuppressionStore(main, replica: FixedSource.replica(name)) { _ in })
        let log = EventLog(
            open(.events), directory: directory.path + "/events",
            erasures: Erasures(path: directory.path + "/erasures.db", cluster: "mail"), quarantine: QuarantinedItems())
        events = EventServices(
            log: log, unsubscriptions: Unsubscriptions(store: main), trackingKeys: TrackingKeyStore(main))
    }

    var path: String { directory.path }

    deinit {
        events.log.index.stop()
        for store in [stores.main, stores.audit, stores.requests, events.log.store] { store.stop() }
    }
}
