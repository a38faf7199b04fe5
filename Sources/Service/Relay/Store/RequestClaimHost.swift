internal import Coordination
internal import EventLoop
internal import MailHistory
internal import Primitives
internal import SQLiteDatabase
internal import Store
internal import Synchronization

/// Connects `RequestClaims` to the peers, the clock and the stored responses. Confined to the loop.
final class RequestClaimHost: PeerLiveness {
    private unowned let host: NodeHost
    private var requestClaims = RequestClaims(seed: .random(in: 0 ... .max))
    private var waiters: [Int: CheckedContinuation<RequestClaim?, Never>] = [:]
    private var reminders: [UInt64: TimerToken] = [:]
    private var lastRequestID = 0

    init(_ host: NodeHost) { self.host = host }

    var livePeers: [ReplicaID] { host.livePeers }
    var clusterSize: Int { host.clusterSize }
    func incarnation(of peer: ReplicaID) -> UInt64? { host.peers?.incarnation(of: peer) }

    func acquire(_ name: String, among voters: [ReplicaID]?) async -> RequestClaim? {
        lastRequestID += 1
        let now = Clock.instant()
        let request = RequestClaims.Request(id: lastRequestID, name: name, among: voters, at: now)
        return await withCheckedContinuation { waiter in
            waiters[request.id] = waiter
            perform(requestClaims.acquire(request, self, at: now))
        }
    }

    func release(_ claim: RequestClaim) {
        cancelReminder(claim.token)
        perform(requestClaims.release(claim))
    }

    private func cancelReminder(_ token: UInt64) {
        if let timer = reminders.removeValue(forKey: token) { host.loop.cancel(timer) }
    }

    /// Responds to a claim message. Returns nil for any other request.
    func answer(_ request: [UInt8], from peer: ReplicaID) async -> [UInt8]? {
        guard let message = RequestClaimMessage(request) else { return nil }
        if message.isRelease {
            requestClaims.revoke(message)
            return RequestClaimMessage.releaseResponse
        }
        let isGranted = requestClaims.grant(message, to: peer, self, at: Clock.instant())
        // Read only after granting: the previous holder wrote its response to a majority before it released the claim.
        if let noted = host.notedResponses.entry(message.name) {
            return RequestClaimVote(isGranted: isGranted, storedResponse: noted).encoded
        }
        let stored = await host.store(.requests).read { file throws(DatabaseError) in
            try file.entries([message.name], in: StoredResponse.collection).filter { $0.isVisible(at: Clock.wall()) }
        }
        // The error can be dropped here, because the store logs it and `baton status` reports it.
        return RequestClaimVote(isGranted: isGranted, storedResponse: try? stored.get().first).encoded
    }

    private func perform(_ actions: [RequestClaims.Action]) {
        // The tasks keep the host alive.
        let host = host
        let timeout = RequestClaims.voteTimeout
        for action in actions {
            switch action {
            case .requestVote(let message, let voter):
                host.loop.spawnLocal {
                    let response = await host.peerRequests.ask(voter, message.encoded, timeout: timeout)
                    self.perform(
                        self.requestClaims.recordVote(response.map(RequestClaimVote.init), of: voter, on: message))
                }
            case .sendRelease(let message, let voter):
                host.loop.spawnLocal { _ = await host.peerRequests.ask(voter, message.encoded, timeout: timeout) }
            case .remind(let token, let delay):
                cancelReminder(token)
                reminders[token] = host.loop.scheduleTimer(at: Clock.instant() + delay) { [weak self] in
                    guard let self else { return }
                    reminders[token] = nil
                    perform(requestClaims.askRemainingVoters(token))
                }
            case .retry(let request, let delay):
                host.loop.spawnLocal {
                    guard await host.sleepWhileRunning(delay) else { return self.perform([.finish(request, nil)]) }
                    self.perform(self.requestClaims.acquire(request, self, at: Clock.instant()))
                }
            case .finish(let request, let claim): waiters.removeValue(forKey: request.id)?.resume(returning: claim)
            }
        }
    }
}
