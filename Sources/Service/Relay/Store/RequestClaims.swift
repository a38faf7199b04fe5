internal import Cluster
internal import EventLoop
package import MailHistory
internal import Primitives
internal import SQLiteDatabase
internal import Store
internal import Synchronization

/// A cluster-wide lock for a request that must run only once, such as one with an idempotency key.
package struct RequestClaim: Sendable {
    fileprivate let name: String
    fileprivate let token = UInt64.random(in: 0 ... .max)
    fileprivate var voters: [ReplicaID] = []
    /// The stored response, if a peer reports that an earlier request with the same `name` has already completed.
    package fileprivate(set) var response: StoredResponse?
}

/// Named cluster-wide locks, each granted to one request at a time by majority vote (`store.md`, 'Claims'). Confined to the loop.
final class RequestClaims {
    /// The first byte of a claim request and of its response. Admin API requests are JSON and begin with a brace.
    private static let mark: UInt8 = 3
    /// A grant expires after this time, in case its release message was lost.
    private static let lifetime = Duration.seconds(60)
    private static let patience = Duration.seconds(10)
    private static let timeout = Duration.seconds(2)

    private struct Grant {
        var token: UInt64
        /// The peer process that holds the grant; nil if this process holds it.
        var holder: (disk: ReplicaID, incarnation: UInt64?)?
        var until: Instant
    }

    /// The votes in one attempt to acquire a claim.
    private final class Ballot {
        var (missing, pending) = (0, 0)
        var response: StoredResponse?
        var waiter: UnsafeContinuation<Void, Never>?
    }

    private unowned let host: NodeHost
    private var grants: [String: Grant] = [:]
    private var nextSweep = Clock.instant()

    init(_ host: NodeHost) { self.host = host }

    func acquire(_ name: String, among voters: [ReplicaID]?) async -> RequestClaim? {
        let deadline = Clock.instant() + RequestClaims.patience
        repeat {
            var claim = RequestClaim(name: name)
            if grant(name, claim.token, to: nil) {
                claim.voters = host.livePeers.filter { voters?.contains($0) ?? true }
                // Require no more votes than there are live peers. Without a majority, the journals decide whether to accept mail.
                let needed = voters == nil ? min(host.clusterSize / 2, claim.voters.count) : claim.voters.count
                let ballot = await vote(on: claim, needing: needed)
                claim.response = ballot.response
                if ballot.missing <= 0 || claim.response != nil { return claim }
                release(claim)
            }
            // Back off for a random time, so that two claimants that split the vote do not collide again.
            guard await host.pause(.milliseconds(Int64.random(in: 10...100))) else { break }
        } while Clock.instant() < deadline
        return nil
    }

    func release(_ claim: RequestClaim) {
        if grants[claim.name]?.token == claim.token { grants[claim.name] = nil }
        let (host, request) = (host, RequestClaims.request(claim, isRelease: true))
        for voter in claim.voters {
            host.loop.spawnLocal { _ = await host.questions.ask(voter, request, timeout: RequestClaims.timeout) }
        }
    }

    /// Returns as soon as enough peers have granted the claim, so that a stalled one delays nothing.
    private func vote(on claim: RequestClaim, needing needed: Int) async -> Ballot {
        let (host, ballot, request) = (host, Ballot(), RequestClaims.request(claim, isRelease: false))
        guard needed > 0 else { return ballot }
        (ballot.missing, ballot.pending) = (needed, claim.voters.count)
        for voter in claim.voters {
            host.loop.spawnLocal {
                if let answer = await host.questions.ask(voter, request, timeout: RequestClaims.timeout) {
                    // Older releases respond with an error. That counts as a grant, because they never hold claims.
                    let isKnown = answer.count >= 2 && answer[0] == RequestClaims.mark
                    if !isKnown || answer[1] == 1 { ballot.missing -= 1 }
                    if isKnown, let entry = try? StoreExport.decode(Array(answer[2...])).first {
                        ballot.response = StoredResponse(entry)
                    }
                }
                ballot.pending -= 1
                if ballot.missing <= 0 || ballot.pending == 0 { ballot.waiter.take()?.resume() }
            }
        }
        // Safe: the tasks above run only after this one is suspended, and `take` resumes it once.
        await withUnsafeContinuation { ballot.waiter = $0 }
        return ballot
    }

    private static func request(_ claim: RequestClaim, isRelease: Bool) -> [UInt8] {
        var writer = ByteWriter()
        writer.write(mark)
        writer.write(UInt8(isRelease ? 1 : 0))
        writer.write(claim.token)
        writer.writeString(claim.name)
        return writer.bytes
    }

    // MARK: Voting

    /// Responds to a claim request with `mark`, a granted flag and any stored response. Returns nil for any other request.
    func answer(_ request: [UInt8], from peer: ReplicaID) async -> [UInt8]? {
        var reader = ByteReader(request)
        guard (try? reader.read(UInt8.self)) == RequestClaims.mark, let isRelease = try? reader.read(UInt8.self),
            let token = try? reader.read(UInt64.self), let name = try? reader.readText()
        else { return nil }
        guard isRelease == 0 else {
            if grants[name]?.token == token { grants[name] = nil }
            return [RequestClaims.mark]
        }
        let isGranted = grant(name, token, to: peer)
        // Read only after granting: the previous holder stored its response on a majority before it released the claim.
        let stored = await host.stores.withLock { $0[.requests] }?.read { file throws(DatabaseError) in
            try file.entries([name], in: StoredResponse.collection).filter { $0.isVisible(at: Clock.wall()) }
        }
        // The error can be dropped here, because the store logs it and `baton status` reports it.
        return [RequestClaims.mark, isGranted ? 1 : 0] + StoreExport.encode((try? stored?.get()) ?? [])
    }

    private func grant(_ name: String, _ token: UInt64, to peer: ReplicaID?) -> Bool {
        let now = Clock.instant()
        if now >= nextSweep {
            grants = grants.filter { now < $0.value.until }
            nextSweep = now + RequestClaims.lifetime
        }
        if let grant = grants[name], now < grant.until, isHolderAlive(grant) { return grant.token == token }
        grants[name] = Grant(
            token: token, holder: peer.map { ($0, host.peers?.incarnation(of: $0)) },
            until: now + RequestClaims.lifetime)
        return true
    }

    private func isHolderAlive(_ grant: Grant) -> Bool {
        guard let (disk, incarnation) = grant.holder else { return true }
        return host.livePeers.contains(disk) && host.peers?.incarnation(of: disk) == incarnation
    }
}
