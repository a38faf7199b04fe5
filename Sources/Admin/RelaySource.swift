internal import Cluster
internal import EventLoop
internal import Node
internal import Platform
internal import Primitives
package import Relay
internal import Routing
internal import SendingAPI
internal import Submission

extension NodeServices {
    /// The services of a running node. Create them once, since they open its audit and request databases.
    package init(_ relay: RelayHandle) {
        let (source, directory) = (RelaySource(relay), relay.directory.path)
        self.init(
            state: source, queue: source, routing: source, records: source, peers: source,
            audit: AuditStore(path: directory + "/audit.db", log: relay.log),
            idempotencyLog: IdempotencyLog(path: directory + "/requests.db", log: relay.log), feedback: relay.feedback,
            follower: relay.mail, replicator: HistoryReplicator(log: relay.log), sweeper: ErasureSweeper(relay),
            suppressionStore: { await relay.suppressionStore() }, eventServices: { await relay.eventServices() },
            loopDelay: { [health = relay.health] in health.loopDelay })
        backup = BackupAccess(relay)
        configuration = { relay.presentConfiguration }
        store = { await relay.store() }
        isStoreCurrent = { await relay.isStoreCurrent() }
        broadcasts = BroadcastHost(relay)
        managedKeys = { await relay.managedKeys() }
    }
}

/// Adapts a running node's handle to the admin API's types.
private struct RelaySource: NodeState, QueueService, RoutingService, RecordService, PeerTransport {
    private let relay: RelayHandle

    init(_ relay: RelayHandle) { self.relay = relay }

    func status() async -> NodeStatus {
        var status = await relay.status()
        // The node may be ready while no listener takes connections.
        if status.isReady { status.isReady = await relay.isReady() }
        if status.state == .serving, await relay.isDraining() { status.state = .draining }
        return status
    }

    func time() async -> WallTime { Clock.wall() }

    func facts() async -> NodeFacts { await NodeFacts(relay) }

    func list(_ filter: QueueFilter, limit: Int) async -> (messages: [MessageStatus], matched: Int) {
        await relay.list(filter, limit: limit)
    }

    func message(_ id: MessageID) async -> MessageStatus? {
        await relay.read { $0.message(id, at: $1) }
    }

    func content(of message: MessageStatus) async -> [UInt8]? { await relay.readContent(message.id) }

    func perform(_ command: Command) async -> CommandAnswer { await relay.command(command) }

    func explain(_ subject: RouteSubject) async -> RouteExplanation { await relay.explain(subject) }

    func rewrite(of subject: RouteSubject) async -> String? {
        relay.presentConfiguration.rewrites
            .matching(
                user: subject.facts.user, sender: subject.sender, client: subject.facts.client,
                recipients: [subject.recipient])?.description
    }

    func trust(of upstream: String, at provider: String?) async -> UpstreamTrust? {
        await relay.read { $0.trust(of: upstream, at: provider, $1) }
    }

    func resetTrust(of upstream: String?, at provider: String?) async {
        await relay.resetTrust(of: upstream, at: provider)
    }

    func trace(_ id: MessageID) async -> TraceAnswer? {
        let outcomes = await relay.feedback.outcomes(of: id)
        guard var answer = await ownTrace(id) ?? TraceAnswer(of: id, outcomes: outcomes) else { return nil }
        answer.add(outcomes, heardBy: relay.configuration.node.name)
        return answer
    }

    func dialogues(of id: MessageID) async -> [Dialogue] { await relay.dialogues(of: id) }

    func sending(of domain: String) async -> SendingAnswer.Node? {
        SendingAnswer.Node(relay.presentConfiguration, keys: await relay.keys(for: domain))
    }

    private func ownTrace(_ id: MessageID) async -> TraceAnswer? {
        await relay.trace(id).map { trace in
            TraceAnswer(
                id: trace.id.description, accepted: trace.accepted.rfc3339, sender: trace.sender,
                recipients: trace.recipients, bytes: trace.size.bytes, messageId: trace.messageIDField,
                delivered: trace.delivered, finished: trace.isFinished, takeovers: trace.takeovers,
                uncertain: trace.isUncertain, labels: trace.labels.isEmpty ? nil : trace.labels, message: nil,
                events: trace.events.map {
                    TraceAnswer.Event(time: $0.time.rfc3339, node: $0.node, text: $0.what, mark: $0.mark?.rawValue)
                }, knownBy: [], silent: [])
        }
    }

    // MARK: The cluster

    func holders(ofKeyWithHash hash: UInt64) async -> KeyHolders? { await relay.holders(ofKeyWithHash: hash) }

    func ask(_ peer: ReplicaID, _ what: [UInt8], timeout: Duration) async -> [UInt8]? {
        await relay.ask(peer, what: what, timeout: timeout)
    }

    func answerPeers(with answer: @escaping @Sendable ([UInt8]) async -> [UInt8]) async {
        await relay.answerPeers { what, _ in
            // It is called on the node's loop, where a long listing's JSON would delay heartbeats.
            await Task.detached(executorPreference: TaskPool.shared) { await answer(what) }.value
        }
    }

    func record(_ key: String, _ value: [UInt8]?) async -> RecordOutcome {
        await relay.record(key: key, value: value)
    }

    func write(_ records: [RecordWrite], by: String) async -> RecordOutcome {
        await relay.write(records, by: by)
    }

    func records(prefix: String) async -> [ClusterRecord] {
        await relay.read { $0.records(prefix: prefix, at: $1) }
    }

    func forget(_ node: String) async -> RecordOutcome { await relay.forget(node) }

    func giveUp(_ disks: [ReplicaID]) async -> RecordOutcome { await relay.giveUp(disks) }

    func undecidedMessages(in journals: Set<JournalID>) async -> [MessageID] {
        await relay.read { node, _ in node.undecidedMessages(in: journals) }
    }

    func submit(_ imported: ImportedMessage) async -> ImportOutcome { await relay.submit(imported) }

    func reload() async -> Result<ReloadOutcome, ReloadRefusal> {
        guard let reload = relay.reloading.withLock({ $0 }) else {
            return .failure(ReloadRefusal(text: "the node is starting, try again"))
        }
        return await reload()
    }

    func finalize(_ version: UInt32, reason: [UInt8]) async -> RecordOutcome {
        await relay.finalize(version, reason: reason)
    }

    func events(after sequence: UInt64) async -> [EventsAnswer.Event] {
        relay.events.events(after: sequence).map { event in
            let fields = event.fields.map { (key: $0.key.description, value: $0.value) }
            return EventsAnswer.Event(
                sequence: event.sequence, time: event.time.rfc3339, node: event.node, name: event.name,
                text: EventWords(event.name, fields).text)
        }
    }

    func examine() async -> [ExaminationAnswer.Line] {
        let node = relay.configuration.node.name
        let connections = await relay.peers().connections
        let peers = connections.map { peer in
            ExaminationAnswer.Line(
                node, peer.isReached && peer.isHeard ? .pass : .fail, "peer", PeerWords(peer, from: node).text)
        }
        let machine = MachineExamination(
            relay.presentConfiguration, syncTimes: relay.syncTimes, status: await status(),
            certificates: await relay.certificates())
        return peers + (await machine.lines()) + (await names(node)) + (await logins(node))
    }

    private func names(_ node: String) async -> [ExaminationAnswer.Line] {
        switch await relay.examineNames() {
        case nil: []
        case .success(let words): [.init(node, .pass, "mx", words)]
        case .failure(let failure): [.init(node, .fail, "mx", "direct delivery cannot work: \(failure.text)")]
        }
    }

    /// Upstreams side by side: one that does not answer takes as long as its timeouts allow.
    private func logins(_ node: String) async -> [ExaminationAnswer.Line] {
        await withTaskGroup(of: ExaminationAnswer.Line.self) { group in
            for upstream in relay.presentConfiguration.upstreams {
                guard let login = upstream.login else { continue }
                group.addTask { [relay] in
                    switch await relay.examine(upstream: upstream.name) {
                    case .success(let there):
                        .init(node, .pass, "login", "\(upstream.name): logged in as \(login.user) (\(there))")
                    case .failure(let failure): .init(node, .fail, "login", "\(upstream.name): \(failure)")
                    }
                }
            }
            var lines: [ExaminationAnswer.Line] = []
            for await line in group { lines.append(line) }
            return lines.sorted { $0.text < $1.text }
        }
    }
}

/// What `baton doctor` says of one connection between nodes.
private struct PeerWords {
    private let peer: PeerStatus
    private let node: String

    init(_ peer: PeerStatus, from node: String) {
        self.peer = peer
        self.node = node
    }

    var text: String {
        let problem = peer.problem.map { ": \($0)" } ?? ""
        guard let name = peer.id?.node else { return "no node has responded at \(peer.address)\(problem)" }
        return switch (peer.isReached, peer.isHeard) {
        case (true, true): "\(name) (\(peer.address)): connected in both directions"
        case (true, false):
            "\(name) (\(peer.address)) is reachable, but cannot connect to \(node); check the firewall in that direction"
        case (false, true): "\(name) can connect to \(node), but is not reachable at \(peer.address)\(problem)"
        case (false, false): "\(name) (\(peer.address)) is not connected\(problem)"
        }
    }
}
