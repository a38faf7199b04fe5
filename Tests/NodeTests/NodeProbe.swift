import Cluster
import Journal
import Primitives
import Routing
import Testing

@testable import Node
@testable import SMTP

/// What an upstream told of one recipient.
typealias UpstreamResult = SMTP.RecipientResult

/// A node without a shell: a disk in memory that answers at once, or when told; upstreams that say what the test says;
/// a clock that stands still until it is moved. Records everything that the node wanted.
final class NodeProbe {
    enum DiskAnswers { case atOnce, onDemand }

    var node: Node
    let configuration: NodeConfiguration
    private(set) var now: Now
    var diskAnswers = DiskAnswers.atOnce

    // The disk.
    private(set) var files: [JournalID: [UInt8]] = [:]
    private var promises: [JournalID: Promise] = [:]
    private var diskEvents: [NodeEvent] = []
    private(set) var setAside: [JournalID] = []
    private(set) var deleted: [JournalID] = []
    /// The store's suppressions by key, including removed ones. The store answers when the disk does.
    private var suppressions: [String: ClusterRecord] = [:]
    /// New journals wait for room.
    var isFull = false

    // What the node wanted.
    private(set) var answers: [Ticket: SubmissionAnswer] = [:]
    /// The reply codes for the clients that waited for admission.
    private(set) var admissions: [Ticket: Int] = [:]
    private(set) var commandAnswers: [CommandAnswer] = []
    private(set) var logEvents: [LogEvent] = []
    private(set) var connects: [(id: ConnectionID, upstream: String)] = []
    /// For which recipient domain each was wanted, by upstreams that deliver directly.
    private(set) var domains: [ConnectionID: DirectTarget] = [:]
    /// The results of MX lookups. Any other domain has the one host `mx.DOMAIN`.
    var mailHosts: [String: Result<MailHosts, DomainFailure>] = [:]
    /// The source address that each connection asked for, if any.
    private(set) var sources: [ConnectionID: String] = [:]
    private(set) var transactions: [(id: ConnectionID, transaction: Transaction)] = []
    private(set) var permitted: Set<UInt64> = []
    private(set) var interrupted: Set<UInt64> = []
    private(set) var closed: Set<ConnectionID> = []
    private(set) var isDrained = false
    private(set) var refusedRecords: [String] = []
    private(set) var storeRequests: [SuppressionRequest] = []
    /// Every frame that was appended, in order.
    private(set) var frames: [(journal: JournalID, epoch: UInt64, record: Record)] = []

    private var nextTicket: UInt64 = 0
    private var unanswered: [(id: ConnectionID, upstream: String)] = []
    private var running: [(id: ConnectionID, transaction: Transaction)] = []

    static let start = Now(
        instant: Instant(nanoseconds: 1_000_000_000_000), wall: WallTime(milliseconds: 1_790_000_000_000))

    init(_ names: String..., change: (inout NodeConfiguration) -> Void = { _ in }) {
        let upstreams = names.map { Upstream(name: $0, addresses: ["\($0).example:25"]) }
        var configuration = NodeConfiguration(
            cluster: "test", replica: ReplicaID(node: "a", disk: DiskID(ULID(high: 1, low: 2))),
            hostname: "relay.example", upstreams: upstreams, routes: [Route(upstreams: names)], seed: 7)
        configuration.useSetupDefaults()
        // Alone it needs no pulses: they would be most of what happens in hours.
        configuration.lease = .hours(1)
        change(&configuration)
        self.configuration = configuration
        now = NodeProbe.start
        node = Node(configuration: configuration, at: now)
    }

    /// Opens the store and the first journal.
    @discardableResult
    func started() -> NodeProbe {
        perform { node.start(at: now, into: &$0) }
        feed(.suppressions(.storeOpened))
        feed(.suppressions(.keysStored(suppressions.keys.map(KeyFilter.Hash.init))))
        feed(.suppressions(.keysLoaded))
        reportDiskSpace()
        return self
    }

    // MARK: Events

    /// How much room there is: a full disk has none.
    func reportDiskSpace() {
        feed(.diskSpace(free: isFull ? 0 : .gibibytes(50), total: .gibibytes(100)))
    }

    func feed(_ event: NodeEvent) {
        if !isFull, !stalled.isEmpty {
            let waiting = stalled
            stalled = []
            for request in waiting { carryOut(request) }
        }
        perform { node.handle(event, at: now, into: &$0) }
    }

    /// Skips large queues, whose tests would take quadratic time.
    private func checkJobs() {
        if node.jobInvariantCost <= 100, let broken = node.brokenJobInvariant() { Issue.record("\(broken)") }
    }

    private func perform(_ body: (inout [NodeEffect]) -> Void) {
        var effects: [NodeEffect] = []
        body(&effects)
        node.endTurn(at: now, into: &effects)
        checkJobs()
        for effect in effects { carryOut(effect) }
        if diskAnswers == .atOnce { answerDisk() }
    }

    /// Lets the disk answer everything that it was asked.
    func answerDisk() {
        while !diskEvents.isEmpty { feedDisk() }
    }

    /// Lets the disk answer everything, and calls `look` before each answer.
    func answerDisk(stepByStep look: () -> Void) {
        while !diskEvents.isEmpty {
            look()
            feedDisk()
        }
    }

    private func feedDisk() {
        let event = diskEvents.removeFirst()
        if case .cluster(.stored(let journal, let mark)) = event, let end = ends[journal]?[mark] {
            synced[journal] = end
        }
        var effects: [NodeEffect] = []
        node.handle(event, at: now, into: &effects)
        node.endTurn(at: now, into: &effects)
        for effect in effects { carryOut(effect) }
    }

    /// Moves the clocks on, with a tick at each deadline on the way.
    func advance(_ duration: Duration) {
        let end = now.instant + duration
        let endWall = now.wall + duration
        var turns = 0
        while let deadline = node.nextDeadline(), deadline <= end {
            turns += 1
            #expect(turns < 10_000, "one tick after another")
            if turns >= 10_000 { return }
            let step = max(.zero, deadline - now.instant)
            now = Now(instant: now.instant + step, wall: now.wall + step)
            feed(.tick)
        }
        now = Now(instant: end, wall: endWall)
        feed(.tick)
    }

    /// Waits until the journal shows that the clients were answered. Before that, a crash lists their mail as possible duplicates.
    func recordAnswers() { for _ in 0..<2 { advance(.seconds(1)) } }

    func stepWallClock(_ duration: Duration) { now = Now(instant: now.instant, wall: now.wall + duration) }

    // MARK: Clients

    @discardableResult
    func submit(
        from sender: String? = "s@a.example", to recipients: String..., content: String = "Subject: x\r\n\r\nhello\r\n",
        change: (inout Draft) -> Void = { _ in }
    ) -> (id: MessageID, ticket: Ticket) {
        let id = node.allotMessageID(at: now)
        nextTicket += 1
        let all = recipients.isEmpty ? ["r@b.example"] : recipients
        var draft = Draft(
            id: id,
            envelope: Envelope(
                reversePath: sender.map { Address(parsed: Array($0.utf8)) },
                recipients: all.map { Address(parsed: Array($0.utf8)) }), prefix: Array("Received: here\r\n".utf8),
            content: .inline(Array(content.utf8)), size: UInt64(content.utf8.count), hasEightBit: false)
        change(&draft)
        let ticket = Ticket(nextTicket)
        let stored = lookUp(node.keysToCheck(atAcceptanceOf: draft.submission))
        feed(.submitted(ticket, draft.submission.replacing(suppressions: stored)))
        return (id, ticket)
    }

    func beginStream() -> StreamID? { node.beginStream(at: now) }

    func command(
        _ verb: Command.Verb, _ id: MessageID, only: Set<Int>? = nil, reason: String = "", keptFor: Duration? = nil,
        scope: ReleaseScope = .everything
    ) {
        nextTicket += 1
        var command = Command(verb, id, by: "me", reason: reason)
        command.restorableFor = keptFor
        command.recipients = only
        command.scope = scope
        feed(.command(Ticket(nextTicket), command))
    }

    func redirect(_ id: MessageID, to upstream: String) {
        nextTicket += 1
        feed(.command(Ticket(nextTicket), Command(.redirect, id, by: "me", upstream: upstream)))
    }

    /// Writes records of the cluster, as a person does.
    func write(_ records: [RecordWrite]) {
        nextTicket += 1
        feed(.writeRecords(Ticket(nextTicket), records))
    }

    func refusal(to recipient: String) -> Reply? {
        let address = Address(parsed: Array(recipient.utf8))
        let stored = lookUp(node.keysToCheck(atRCPT: address))
        return node.blockedRecipientReply(for: address, stored: stored, at: now)
    }

    /// For what the node's own parts ask of each other.
    /// Calls one of the node's own functions, as an event would.
    func call(_ body: (inout Node) -> Void) {
        perform { effects in
            node.turn.advance(to: now)
            body(&node)
            node.turn.swapEffectBuffer(&effects)
        }
    }

    func mutate(_ body: (inout Node, inout [NodeEffect]) -> Void) { perform { body(&node, &$0) } }

    /// Switches an upstream on or off for the whole cluster, as a person does.
    func enable(_ upstream: String, _ isEnabled: Bool) {
        nextTicket += 1
        feed(
            .record(
                Ticket(nextTicket), key: "upstream/\(upstream)/off", value: isEnabled ? nil : Array("me".utf8),
                expiry: nil))
    }

    func answer(_ ticket: Ticket) -> Int? {
        switch answers[ticket] {
        case nil: nil
        case .queued: 250
        case .refused(let reply): reply.code
        }
    }

    func permitsFinalDot(_ transaction: Transaction) -> Bool {
        node.permitsFinalDot(transaction: transaction.request.id, at: now)
    }
    func message(_ id: MessageID) -> MessageStatus? { node.message(id, at: now) }
    func list(_ filter: QueueFilter) -> [MessageID] { node.list(filter, limit: 100, at: now).messages.map(\.id) }
    var status: NodeStatus { node.status(at: now) }
    var admission: Reply? { node.readinessRefusal(at: now) }

    // MARK: The suppression store

    /// Writes to the store, as the operator or another node does.
    func store(_ writes: RecordWrite...) {
        feed(write(toStore: writes))
        let optOuts = writes.map(\.key).filter { suppression(key: $0)?.isOptOut == true }
        if !optOuts.isEmpty { feed(.suppressions(.optedOut(optOuts.map(KeyFilter.Hash.init)))) }
    }

    func suppression(of address: Address) -> Suppression? {
        Suppression.keys(address.description).compactMap(suppression(key:)).first
    }

    var suppressionCount: Int { suppressions.keys.count { suppression(key: $0) != nil } }

    private func suppression(key: String) -> Suppression? {
        suppressions[key].flatMap { $0.isVisible(at: now.wall) ? Suppression($0) : nil }
    }

    private func lookUp(_ keys: [String]) -> SuppressionLookupResult {
        SuppressionLookupResult(keys.compactMap { suppressions[$0] })
    }

    private func write(toStore writes: [RecordWrite]) -> NodeEvent {
        let version = RecordVersion(wall: now.wall, node: configuration.replica)
        for write in writes {
            suppressions[write.key] = ClusterRecord(
                key: write.key, value: write.value, version: version, expiry: write.expiry)
        }
        return .suppressions(.keysStored(writes.map { KeyFilter.Hash($0.key) }))
    }

    private func carryOut(_ request: SuppressionRequest) {
        storeRequests.append(request)
        switch request {
        case .find(let ticket, let keys): diskEvents.append(.suppressions(.lookupCompleted(ticket, lookUp(keys))))
        case .change(let change):
            guard let (writes, logEvent) = change.effect(on: suppression(key:)) else { return }
            diskEvents.append(write(toStore: writes))
            logEvents.append(logEvent)
        }
    }

    // MARK: Upstreams

    static var everything: Capabilities {
        var all = Capabilities()
        all.pipelining = true
        all.eightBitMIME = true
        all.smtputf8 = true
        return all
    }

    /// Connections that the node wants and that are neither ready nor failed.
    var wanted: [String] { unanswered.map(\.upstream) }
    var firstWanted: ConnectionID? { unanswered.first?.id }

    /// Lets the oldest connection that is wanted to this upstream succeed.
    @discardableResult
    func connect(
        _ upstream: String, _ capabilities: Capabilities = everything, _ facts: ConnectionFacts = ConnectionFacts(),
        remote: String? = nil
    ) throws -> ConnectionID {
        let index = try #require(
            unanswered.firstIndex { $0.upstream == upstream }, "no connection to \(upstream) wanted")
        let id = unanswered.remove(at: index).id
        feed(
            .connected(
                id, capabilities, remote: remote ?? "\(host(of: id) ?? upstream + ".example")[192.0.2.1]:25", tls: "",
                facts))
        return id
    }

    /// The domains that connections are wanted for, which are neither ready nor failed.
    var wantedDomains: [String] { unanswered.compactMap { domains[$0.id]?.domain } }

    @discardableResult
    func connect(
        for domain: String, _ capabilities: Capabilities = everything, proof: HostTLSVerification = .unverified
    )
        throws
        -> ConnectionID
    {
        let id = try takeWanted(for: domain)
        var facts = ConnectionFacts()
        facts.tlsVerification = proof
        feed(.connected(id, capabilities, remote: "\(host(of: id) ?? domain)[192.0.2.1]:25", tls: "", facts))
        return id
    }

    func host(of id: ConnectionID) -> String? { domains[id]?.hosts?.hostsByPreference[0][0] }

    func fail(_ domain: String, _ failure: DomainFailure) throws {
        feed(.domainFailed(try takeWanted(for: domain), failure))
    }

    private func takeWanted(for domain: String) throws -> ConnectionID {
        let index = try #require(
            unanswered.firstIndex { domains[$0.id]?.domain == domain }, "no connection for \(domain) wanted")
        return unanswered.remove(at: index).id
    }

    func refuse(_ upstream: String, _ stage: Stage = .connect, _ reply: Reply? = nil) throws {
        let index = try #require(
            unanswered.firstIndex { $0.upstream == upstream }, "no connection to \(upstream) wanted")
        let id = unanswered.remove(at: index).id
        feed(.connectionFailed(id, ConnectionSetupFailure(stage: stage, reply: reply, text: "refused")))
    }

    /// The transaction that the node handed out and that has not ended, the oldest one, or that of a message.
    func transaction(of message: MessageID? = nil) throws -> Transaction {
        try #require(running.first { message == nil || $0.transaction.message == message }, "no transaction")
            .transaction
    }

    var runningCount: Int { running.count }
    var runningTransactions: [Transaction] { running.map(\.transaction) }

    func dotSent(_ transaction: Transaction) { feed(.dotSent(connection(of: transaction))) }

    func connection(of transaction: Transaction) -> ConnectionID {
        transactions.last { $0.transaction.request.id == transaction.request.id }?.id ?? ConnectionID(.max)
    }

    func upstream(of transaction: Transaction) -> String {
        let id = connection(of: transaction)
        return connects.last { $0.id == id }?.upstream ?? ""
    }

    /// Ends a transaction with the same for all recipients, or with one result each.
    func end(
        _ transaction: Transaction, _ results: UpstreamResult..., usable: Bool = true, stale: Bool = false
    ) {
        let all =
            results.count == 1
            ? Array(repeating: results[0], count: transaction.request.recipients.count) : results
        running.removeAll { $0.transaction.request.id == transaction.request.id }
        feed(
            .transactionEnded(
                connection(of: transaction),
                TransactionResult(
                    id: transaction.request.id, recipients: all, connectionUsable: usable, staleConnection: stale)))
    }

    func close(_ id: ConnectionID) {
        running.removeAll { $0.id == id }
        feed(.connectionClosed(id))
    }

    /// From submission to delivery, over a connection that is ready or becomes it.
    func deliver(_ message: MessageID) throws {
        if let missing = unanswered.first?.upstream { try connect(missing) }
        end(try transaction(of: message), .delivered)
    }

    // MARK: Restart

    /// Another process on what the disk has: with everything that was written, or with what was synced only. With
    /// `clockError`, its wall clock is wrong by that much, and the time is not agreed yet.
    func restarted(
        losingUnsynced: Bool = false, after pause: Duration = .seconds(1), isFull: Bool = false,
        answers: DiskAnswers = .atOnce, clockError: Duration? = nil,
        change: (inout NodeConfiguration) -> Void = { _ in },
        damage: (inout [JournalID: [UInt8]]) -> Void = { _ in }
    ) throws -> NodeProbe {
        let next = NodeProbe(
            configuration, now: Now(instant: now.instant, wall: now.wall + (clockError ?? .zero)), pause, change)
        next.isFull = isFull
        next.diskAnswers = answers
        next.files = files
        next.promises = promises
        next.records = records
        next.suppressions = suppressions
        try next.node.recover(records: records)
        if losingUnsynced {
            for (journal, end) in synced { next.files[journal] = Array((files[journal] ?? []).prefix(Int(end))) }
        }
        damage(&next.files)
        for journal in Set(next.files.keys).union(promises.keys).sorted() {
            let bytes = next.files[journal] ?? []
            next.node.recover(
                journal: journal, promise: next.promises[journal], isMarkedDamaged: false, at: next.now)
            func read(_ frame: (ScannedFrame) -> Void) throws -> ScanResult {
                try scanJournal(
                    journal, length: UInt64(bytes.count), afterDamage: .resynchronize,
                    read: { offset, count in Array(bytes[Int(offset)..<min(bytes.count, Int(offset) + count)]) },
                    frame: frame)
            }
            let result = try read { next.node.recover(frame: $0, of: journal) }
            let repair = try next.node.finishRecovery(journal: journal, scan: result) { _ = try read($0) }
            if case .truncate(let end, _) = repair {
                next.files[journal] = Array(bytes.prefix(Int(end)))
            }
        }
        if clockError != nil { next.feed(.timeAgreed(false)) }
        next.started()
        // What was due is due at once.
        if answers == .atOnce { next.advance(.zero) }
        return next
    }

    private init(
        _ old: NodeConfiguration, now: Now, _ pause: Duration, _ change: (inout NodeConfiguration) -> Void
    ) {
        var configuration = old
        configuration.seed += 1
        change(&configuration)
        self.configuration = configuration
        self.now = Now(instant: now.instant + pause, wall: now.wall + pause)
        node = Node(configuration: configuration, at: self.now)
    }

    private var synced: [JournalID: UInt64] = [:]
    /// Up to where each mark's write reaches.
    private var ends: [JournalID: [DiskWriteSequence: UInt64]] = [:]
    private var records: [UInt8]?
    private var stalled: [DiskRequest] = []

    // MARK: Effects

    private func carryOut(_ effect: NodeEffect) {
        switch effect {
        case .cluster(.disk(let request)): carryOut(request)
        case .cluster(.exitProcess(let reason)): Issue.record("the node stops: \(reason)")
        case .cluster: break
        case .versionActive: break
        case .readContent(let ticket, let content, let limit):
            diskEvents.append(.contentRead(ticket, bytes(of: content, limit: limit)))
        case .admission(let ticket, let refusal): admissions[ticket] = refusal?.code ?? 250
        case .answer(let ticket, let answer): answers[ticket] = answer
        case .streamDurable, .streamLost: break
        case .findHosts(let upstream, let domain):
            let result = mailHosts[domain] ?? .success(MailHosts([["mx.\(domain)"]]))
            diskEvents.append(.hostsFound(upstream: upstream, domain: domain, result))
        case .connect(let id, let upstream, let domain, let source):
            sources[id] = source
            domains[id] = domain
            connects.append((id, upstream))
            unanswered.append((id, upstream))
        case .transact(let id, let transaction):
            transactions.append((id, transaction))
            running.append((id, transaction))
        case .attemptCommitted(_, let transaction): permitted.insert(transaction)
        case .interrupt(_, let transaction): interrupted.insert(transaction)
        case .close(let id):
            closed.insert(id)
            if domains[id] != nil { unanswered.removeAll { $0.id == id } }
        case .commandAnswer(_, let answer): commandAnswers.append(answer)
        case .writeAnswer(_, let refused): if let refused { refusedRecords.append(refused) }
        case .suppressions(let request): carryOut(request)
        case .diskForgotten, .asked, .answered, .responseNoted: break
        case .log(let logEvent): logEvents.append(logEvent)
        // No session is in the middle of anything.
        case .drainRequested: diskEvents.append(.drain)
        case .drainSessions: diskEvents.append(.sessionsEnded)
        case .admitSessions: break
        case .drained: isDrained = true
        case .quarantineChanged: break
        }
    }

    private func carryOut(_ request: DiskRequest) {
        switch request {
        case .storePromise(let journal, let promise, let mark):
            promises[journal] = promise
            diskEvents.append(.cluster(.stored(journal, through: mark)))
        case .write(let journal, let offset, _, _) where isFull && offset == 0 && files[journal] == nil:
            // A file that has to be made waits for room.
            stalled.append(request)
            diskEvents.append(.diskFull)
        case .write(let journal, let offset, let bytes, let mark):
            #expect(UInt64(files[journal]?.count ?? 0) == offset, "frames are appended without gaps")
            files[journal, default: []].append(contentsOf: bytes)
            recordFrames(bytes, of: journal, at: offset)
            synced[journal] = synced[journal] ?? 0
            ends[journal, default: [:]][mark] = offset + UInt64(bytes.count)
            diskEvents.append(.cluster(.stored(journal, through: mark)))
        case .truncate(let journal, let end, let mark):
            files[journal] = Array((files[journal] ?? []).prefix(Int(end)))
            diskEvents.append(.cluster(.stored(journal, through: mark)))
        case .writeTombstone(let tombstone, let mark):
            files[tombstone.journal] = nil
            promises[tombstone.journal] = nil
            deleted.append(tombstone.journal)
            diskEvents.append(.cluster(.stored(tombstone.journal, through: mark)))
        case .read(let request):
            let file = files[request.journal] ?? []
            let start = min(Int(request.offset), file.count)
            let bytes = Array(file[start..<min(start + request.count, file.count)])
            diskEvents.append(.cluster(.read(request, bytes)))
        case .scan(let journal, let scan, let end):
            let bytes = Array((files[journal] ?? []).prefix(Int(end)))
            var found: [ScannedFrame] = []
            _ = try? scanJournal(
                journal, length: UInt64(bytes.count), afterDamage: .stop,
                read: { offset, count in Array(bytes[Int(offset)..<min(bytes.count, Int(offset) + count)]) },
                frame: { found.append($0) })
            diskEvents.append(.scanned(journal, scan: scan, found, isLast: true))
        case .setAsideAsDamaged(let journal):
            files[journal] = nil
            setAside.append(journal)
        case .storeRecords(let bytes, let offset, let version):
            #expect(offset == 0 || offset == UInt64(records?.count ?? 0))
            records = offset == 0 ? bytes : (records ?? []) + bytes
            diskEvents.append(.recordsStored(version: version))
        case .setAsideForRequeue, .storeProgress: Issue.record("a single node asks for \(request)")
        case .storeDiskVersion(let version): diskEvents.append(.diskVersionStored(version: version))
        case .compact(let journal, let checkpoint, _):
            diskEvents.append(.compacted(journal, upTo: checkpoint.upperBound, failure: isFull ? "no room" : nil))
        case .writeWithGaps: Issue.record("no other node sends gaps here")
        case .forgetTombstone, .markDamaged, .clearDamagedMark: break
        }
    }

    func bytes(of content: ContentReference, limit: Int = .max) -> [UInt8] {
        let file = files[content.journal] ?? []
        var bytes: [UInt8] = []
        for run in content.byteRanges where bytes.count < limit {
            bytes += file[Int(run.offset)..<Int(run.offset) + Int(run.byteCount)].prefix(limit - bytes.count)
        }
        return bytes
    }

    /// Each of the frames that were appended together.
    private func recordFrames(_ bytes: [UInt8], of journal: JournalID, at offset: UInt64) {
        var start = 0
        while start < bytes.count {
            let place = offset + UInt64(start)
            guard case .header(let header) = FrameHeader.parse(bytes, at: start, journal: journal, offset: place),
                let record = try? Frame.decodeRecord(
                    kind: header.kind, body: bytes, in: start + FrameHeader.size..<start + header.frameLength,
                    at: place + UInt64(FrameHeader.size), content: .kept)
            else {
                Issue.record("what is appended is no frame")
                return
            }
            frames.append((journal, header.epoch, record))
            start += header.frameLength
        }
    }
}

// MARK: - What tests ask

extension NodeProbe {
    var attempts: [AttemptRecord] { frames.compactMap { if case .attempt(let a) = $0.record { a } else { nil } } }
    var outcomes: [OutcomeRecord] { frames.compactMap { if case .outcome(let o) = $0.record { o } else { nil } } }
    var accepts: [AcceptRecord] { frames.compactMap { if case .accept(let a) = $0.record { a } else { nil } } }
    var checkpoints: [[MessageID]] { frames.compactMap { if case .checkpoint(let c) = $0.record { c } else { nil } } }
    var notices: [AcceptRecord] { outcomes.compactMap(\.notice) }
    func trust(of upstream: String, at provider: String?) -> UpstreamTrust? {
        node.trust(of: upstream, at: provider, now)
    }
    var problems: [String] { status.problems.map(\.name) }
    /// The statuses of a message's results as the log has them.
    func results(_ id: MessageID) -> [String] {
        logEvents.compactMap {
            if case .result(let result) = $0, result.id == id { result.status.rawValue } else { nil }
        }
    }
    func has(_ matches: (LogEvent) -> Bool) -> Bool { logEvents.contains(where: matches) }
}

extension UpstreamResult {
    static let delivered = UpstreamResult(.delivered(Reply(250, 2, 0, 0, "Ok")), at: .finalDot)
    static let unanswered = UpstreamResult(.unanswered("no answer in time"), at: .finalDot)
    static func failed(_ code: Int, _ stage: Stage = .rcpt, _ text: String = "no") -> UpstreamResult {
        UpstreamResult(.failed(Reply(code, 5, 1, 1, text)), at: stage)
    }
    static func deferred(_ code: Int, _ stage: Stage = .rcpt) -> UpstreamResult {
        UpstreamResult(.deferred(Reply(code, 4, 2, 0, "later")), at: stage)
    }
    static func notSent(_ reason: NotSentReason, _ stage: Stage = .mail) -> UpstreamResult {
        UpstreamResult(.notSent(reason, nil), at: stage)
    }
}

extension NodeConfiguration {
    /// Sets what a node has after `baton setup`, where that differs from the defaults.
    mutating func useSetupDefaults() {
        senderReputation.policy = .hold
    }
}

extension Upstream {
    func with(_ change: (inout Upstream) -> Void) -> Upstream {
        var new = self
        change(&new)
        return new
    }
}

/// A submission that a test may still change.
struct Draft {
    var id: MessageID
    var envelope: Envelope
    var prefix: [UInt8]
    var content: Submission.Content
    var size: UInt64
    var hasEightBit: Bool
    var messageIDField: [UInt8] = []
    var headerFields: [[UInt8]] = []
    var fingerprint: MessageFingerprint?
    var clientAddress = ""
    var user = ""
    var author: UInt32 = 0
    var holds: Submission.Holds?

    mutating func hold(reason: String) {
        holds = Submission.Holds(envelope.recipients.map { _ in [Hold(.message, by: "me", reason: reason)] })
    }

    var submission: Submission {
        Submission(
            id: id, envelope: envelope, addedHeaders: prefix, content: content, size: size, hasEightBit: hasEightBit,
            messageIDField: messageIDField,
            headerFields: headerFields, fingerprint: fingerprint, clientAddress: clientAddress, user: user,
            fromAddressHash: author, holds: holds)
    }
}
