internal import Accounts
internal import AdminTypes
internal import Canaries
package import Cluster
internal import Crashes
internal import EventLoop
internal import HistoryRecording
package import MailHistory
internal import Mailboxes
package import Node
internal import NodeServices
internal import Platform
package import Primitives
package import Relay
internal import Routing

extension NodeSubsystems {
    /// The features of a running node.
    package init(_ relay: RelayHandle) {
        let services = NodeServices(RelayNodeState(relay: relay), relay, log: relay.log)
        self.init(services, node: relay)
        periodicChecks = PeriodicDoctorChecks(services, relay)
        voidNetworkLimits = VoidNetworkLimits(services)
        upstreamChecker = UpstreamChecker(relay)
        let mailboxes = MailboxReader(services, relay)
        canaries = CanaryHost(services, relay, mailboxes)
        bounceWatcher = BounceWatcher(services, relay, mailboxes)
    }
}

struct RelayNodeState: NodeState {
    let relay: RelayHandle

    var runtime: any NodeRuntime { relay }
    var stores: NodeStores { relay.stores }
    var history: HistoryFollower? { relay.historyFollower.isEnabled ? relay.historyFollower : nil }
    var historyEvenIfDisabled: HistoryFollower? { relay.historyFollower }
    var quarantine: QuarantinedItems { relay.pipeline.quarantine }
    var loopDelay: Duration { relay.health.loopDelay }

    func eventServices() async -> EventServices { await relay.eventServices() }

    func status() async -> NodeStatus {
        var status = await relay.status()
        // The node's core may be ready although no listener accepts connections, so check the listeners too.
        if status.isReady { status.isReady = await relay.isReady() }
        if status.state == .serving, await relay.isDraining() { status.state = .draining }
        return status
    }

    func listingContext() async -> ListingContext { await relay.read { $0.listingContext(at: $1) } }

    func membership() async -> Membership {
        await relay.read { Membership(peers: $0.peerStatuses(at: $1), me: $0.replica.node) }
    }

    func time() async -> WallTime { Clock.wall() }

    func systemTime() async -> WallTime { Clock.systemNow().wall }

    func processFacts() async -> NodeProcessFacts { await NodeProcessFacts(relay) }
}

/// The protocol requirements that `RelayHandle` does not implement itself.
extension RelayHandle: NodeQueue, NodeOperations, RecordService, PeerTransport {
    package func message(_ id: MessageID) async -> MessageStatus? {
        await read { $0.message(id, at: $1) }
    }

    package func content(of message: MessageStatus) async -> [UInt8]? { await readContent(message.id) }

    package func perform(_ command: Command) async -> CommandAnswer { await self.command(command) }

    func rewriteDescription(of subject: RouteMatchInput) async -> String? {
        currentConfiguration.rewrites
            .matching(
                user: subject.facts.user, sender: subject.sender, client: subject.facts.client,
                recipients: [subject.recipient])?.description
    }

    func trust(of upstream: String, at provider: String?) async -> UpstreamTrust? {
        await read { $0.trust(of: upstream, at: provider, $1) }
    }

    /// Empty if the history cannot be read, which `status` shows.
    package func notes(on id: MessageID) async -> [MailNote.WithRecipientKey] {
        (try? await historyFollower.notes(on: id).get()) ?? []
    }

    func sendingSetup(of domain: String) async -> SendingSetupAnswer.Node? {
        SendingSetupAnswer.Node(currentConfiguration, domain: domain, keys: await keys(for: domain))
    }

    package func sendRequest(_ peer: ReplicaID, _ what: [UInt8], timeout: Duration) async -> [UInt8]? {
        await ask(peer, what: what, timeout: timeout)
    }

    package func setPeerRequestHandler(with answer: @escaping @Sendable ([UInt8]) async -> [UInt8]) async {
        await handlePeerRequests { (what: [UInt8], _: ReplicaID) in
            // Leave the node's event loop, where encoding a long listing as JSON would delay heartbeats.
            await Task.detached(executorPreference: TaskPool.shared) { await answer(what) }.value
        }
    }

    package func writeRecord(_ key: String, _ value: [UInt8]?) async -> RecordOutcome {
        await writeRecord(key: key, value: value)
    }

    package func records(prefix: String) async -> [ClusterRecord] {
        await read { $0.records(prefix: prefix, at: $1) }
    }

    package func messagesWithoutOutcome(in journals: Set<JournalID>) async -> [MessageID] {
        await read { node, _ in node.possiblyDeliveredMessages(in: journals) }
    }

    func events(after sequence: UInt64) async -> [ClusterEventsAnswer.Event] {
        events.events(after: sequence).map { event in
            let fields = event.fields.map { (key: $0.key.description, value: $0.value) }
            return ClusterEventsAnswer.Event(
                sequence: event.sequence, time: event.time.rfc3339, node: event.node, name: event.name,
                text: EventDescription(event.name, fields).text)
        }
    }
}
