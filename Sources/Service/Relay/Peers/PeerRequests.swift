internal import Cluster
internal import EventLoop
internal import FeedbackRecording
internal import Platform
internal import Primitives

/// Requests and responses between nodes: `Ask` and `Answer` (`queue.md`, 'Commands'). Confined to the loop.
///
/// A request that may have been lost is resent with the same id. The receiver executes it only once, because it caches recent ids
/// with their responses. A response is sent as ordered parts; if one is lost, the request is resent and all parts are repeated.
final class PeerRequests {
    typealias RequestHandler = @Sendable ([UInt8], ReplicaID) async -> [UInt8]

    /// The maximum response size. The largest response is a backup page with a 1 GiB message (the maximum) in base64.
    static let maximumResponseSize = 1536 << 20
    /// The most bytes to queue for a slow peer, so that responses do not delay heartbeats and journal frames.
    static let maximumQueuedBytes = 1 << 20
    /// A response up to this size, such as a vote, overtakes journal data.
    static let maximumUrgentResponseSize = 32 << 10
    /// The most requests handled concurrently. Further ones are dropped, and their senders retry.
    static let maximumConcurrentRequests = 256
    static let checkInterval = Duration.milliseconds(100)
    /// How long to wait for a disconnected peer, which may be reconnecting.
    static let reconnectTimeout = Duration.milliseconds(300)
    /// How long to wait for the next part of a response before resending the request.
    static let stallTimeout = Duration.seconds(2)

    private struct PendingRequest {
        var peer: ReplicaID
        var ask: Ask
        var deadline: Instant
        var continuation: UnsafeContinuation<[UInt8]?, Never>
        var receivedBytes: [UInt8] = []
        var nextPartIndex: UInt32 = 0
        var sendAgainAt: Instant
        /// When the peer was first found disconnected; nil while it is connected.
        var disconnectedAt: Instant?
    }

    private unowned let host: NodeHost
    private var requestHandler: RequestHandler?
    private var requestIDGenerator = ULIDGenerator(seed: randomBits())
    private var pendingRequests: [ULID: PendingRequest] = [:]
    private var timer: TimerToken?
    private var responseCache = ResponseCache()
    private var requestsInProgress = 0

    init(_ host: NodeHost) { self.host = host }

    func handleRequests(with requestHandler: @escaping RequestHandler) { self.requestHandler = requestHandler }

    func stop() {
        if let timer { host.loop.cancel(timer) }
        for question in pendingRequests.values { question.continuation.resume(returning: nil) }
        pendingRequests = [:]
    }

    // MARK: Asking

    /// Sends a request to a peer. Returns nil if the response is late or exceeds `maximumResponseSize`.
    func ask(_ peer: ReplicaID, _ what: [UInt8], timeout: Duration) async -> [UInt8]? {
        guard !host.isStopped, host.peers != nil, what.count <= Ask.maximumPartSize else { return nil }
        let id = requestIDGenerator.next(at: Clock.wall())
        return await withUnsafeContinuation { continuation in
            let now = Clock.instant()
            pendingRequests[id] = PendingRequest(
                peer: peer, ask: Ask(id: id, timeout: timeout, payload: what), deadline: now + timeout,
                continuation: continuation, sendAgainAt: now)
            resendOrExpireRequest(at: id, now)
            armTimer()
        }
    }

    func handleResponse(by peer: ReplicaID, _ answer: Answer) {
        guard var question = pendingRequests[answer.id], question.peer == peer else { return }
        // Ignore duplicate parts, and parts that follow a lost one.
        guard answer.part == question.nextPartIndex else { return }
        // Remove the entry first, so that `receivedBytes` is uniquely referenced and appending does not copy it.
        pendingRequests[answer.id] = nil
        question.receivedBytes += answer.payload
        question.nextPartIndex += 1
        question.sendAgainAt = Clock.instant() + PeerRequests.stallTimeout
        pendingRequests[answer.id] = question
        if question.receivedBytes.count > PeerRequests.maximumResponseSize {
            finish(answer.id, nil)
        } else if !answer.hasMore {
            finish(answer.id, question.receivedBytes)
        }
    }

    /// Schedules a resend of the requests to a peer after a disconnect, which may have lost them.
    func scheduleResend(_ peer: ReplicaID) {
        for (id, question) in pendingRequests where question.peer == peer {
            pendingRequests[id]?.sendAgainAt = Clock.instant()
            resendOrExpireRequest(at: id, Clock.instant())
        }
    }

    private func finish(_ id: ULID, _ answer: [UInt8]?) {
        pendingRequests.removeValue(forKey: id)?.continuation.resume(returning: answer)
    }

    private func resendOrExpireRequest(at id: ULID, _ now: Instant) {
        guard var question = pendingRequests[id], let peers = host.peers else { return }
        guard now < question.deadline else { return finish(id, nil) }
        guard peers.isConnected(to: question.peer) else {
            let lostAt = question.disconnectedAt ?? now
            question.disconnectedAt = lostAt
            question.sendAgainAt = now
            pendingRequests[id] = question
            if now - lostAt >= PeerRequests.reconnectTimeout { finish(id, nil) }
            return
        }
        question.disconnectedAt = nil
        if now >= question.sendAgainAt {
            // The peer may still be working or sending, so wait a third of the remaining time before resending.
            question.sendAgainAt = now + max(PeerRequests.reconnectTimeout, (question.deadline - now) / 3)
            question.receivedBytes = []
            question.nextPartIndex = 0
            peers.send(.ask(question.ask), to: question.peer)
        }
        pendingRequests[id] = question
    }

    private func armTimer() {
        guard timer == nil, !pendingRequests.isEmpty else { return }
        timer = host.loop.scheduleTimer(at: Clock.instant() + PeerRequests.checkInterval) { [weak self] in
            guard let self else { return }
            timer = nil
            for id in Array(pendingRequests.keys) { resendOrExpireRequest(at: id, Clock.instant()) }
            armTimer()
        }
    }

    // MARK: Answering

    func handleRequest(by peer: ReplicaID, _ ask: Ask) {
        let now = Clock.instant()
        // A starting node's peers need these before it has a handler.
        if let answer = RecordsBarrier.answer(ask.payload, from: peer, host) ?? PeerCopy.answer(ask.payload, host)
            ?? WaitingClientReads.answer(ask.payload, host)
        {
            return send(answer, to: peer, ask.id, until: now + ask.timeout)
        }
        guard let requestHandler else { return }
        switch responseCache.lookUp(ask.id, at: now) {
        case .inProgress: return
        case .answered(let answer): return send(answer, to: peer, ask.id, until: now + ask.timeout)
        case .unknown: break
        }
        guard requestsInProgress < PeerRequests.maximumConcurrentRequests else { return }
        requestsInProgress += 1
        responseCache.begin(ask.id, at: now)
        host.loop.spawnLocal {
            var known =
                await self.host.requestClaims.answer(ask.payload, from: peer)
                ?? self.host.hourlyLimits?.answer(peer: ask.payload)
            if known == nil {
                known = await PeerFeedback.answer(ask.payload, with: self.host.feedbackRecorder, self.host.quarantine)
            }
            let answer = if let known { known } else { await requestHandler(ask.payload, peer) }
            self.requestsInProgress -= 1
            self.responseCache.finish(ask.id, answer, at: Clock.instant())
            self.send(answer, to: peer, ask.id, until: now + ask.timeout)
        }
    }

    private func send(_ answer: [UInt8], to peer: ReplicaID, _ id: ULID, until deadline: Instant) {
        guard answer.count <= PeerRequests.maximumResponseSize else {
            return host.log(
                "answer-too-long", .warning,
                [.init("peer", peer.node), .init("bytes", "\(answer.count)")])
        }
        host.loop.spawnLocal { await self.send(parts: answer, to: peer, id, until: deadline) }
    }

    private func send(parts answer: [UInt8], to peer: ReplicaID, _ id: ULID, until deadline: Instant) async {
        var part: UInt32 = 0
        var sent = 0
        repeat {
            // Send a long response only as fast as the peer reads it.
            while answer.count > PeerRequests.maximumUrgentResponseSize, let queued = host.peers?.queuedBytes(to: peer),
                queued > PeerRequests.maximumQueuedBytes
            {
                guard Clock.instant() < deadline, !host.isStopped else { return }
                do { try await host.loop.sleep(until: Clock.instant() + .milliseconds(5)) } catch { return }
            }
            let end = min(answer.count, sent + Ask.maximumPartSize)
            let message = Answer(id: id, part: part, hasMore: end < answer.count, payload: Array(answer[sent..<end]))
            host.peers?.send(.answer(message), to: peer)
            part += 1
            sent = end
        } while sent < answer.count
    }
}

/// Caches recent requests and their responses, so that a duplicate request is not executed again.
struct ResponseCache {
    enum LookupResult { case unknown, inProgress, answered([UInt8]) }

    private struct Entry {
        /// Nil while the request is in progress, or if the response was too large to cache.
        var answer: [UInt8]?
    }

    static let maximumEntries = 1000
    static let maximumAge = Duration.seconds(60)
    static let maximumBytes = 64 << 20

    private var entries: [ULID: Entry] = [:]
    private var insertionOrder = Deque<(id: ULID, at: Instant)>()
    private var size = 0

    /// If a response was too large to cache, its request stays `inProgress`, so duplicates of the request get no response.
    mutating func lookUp(_ id: ULID, at now: Instant) -> LookupResult {
        evictOldEntries(now)
        guard let entry = entries[id] else { return .unknown }
        return entry.answer.map { .answered($0) } ?? .inProgress
    }

    mutating func begin(_ id: ULID, at now: Instant) {
        entries[id] = Entry()
        insertionOrder.append((id, now))
        evictOldEntries(now)
    }

    mutating func finish(_ id: ULID, _ answer: [UInt8], at now: Instant) {
        guard entries[id] != nil, size + answer.count <= ResponseCache.maximumBytes else { return }
        entries[id]?.answer = answer
        size += answer.count
    }

    private mutating func evictOldEntries(_ now: Instant) {
        while let oldest = insertionOrder.first,
            insertionOrder.count > ResponseCache.maximumEntries || now - oldest.at > ResponseCache.maximumAge
        {
            _ = insertionOrder.popFirst()
            size -= entries.removeValue(forKey: oldest.id)?.answer?.count ?? 0
        }
    }
}

extension Peers {
    func isConnected(to peer: ReplicaID) -> Bool { peers[peer]?.isConnected == true }

    func queuedBytes(to peer: ReplicaID) -> Int? { peers[peer]?.sendingConnection?.queuedBytes }

    /// The listening address from the peer's last greeting.
    func address(of peer: ReplicaID) -> String? { peers[peer]?.address }
    func incarnation(of peer: ReplicaID) -> UInt64? { peers[peer]?.incarnation }
}
