internal import Authentication
internal import EventLoop
internal import HTTP
internal import Logging
internal import Node
internal import Platform
internal import Primitives
internal import Routing

/// Fetches and renews the OAuth 2 access tokens of one upstream. Each node has its own. Confined to the loop.
final class AccessTokens {
    private typealias Failure = TokenRequest.Failure

    /// A refresh token that the server rotated. `current` is used instead of `tokenInFile` until the token file changes
    /// (RFC 6749 §6).
    private struct RefreshTokenRotation {
        var tokenInFile: Sensitive<String>?
        var current: Sensitive<String>?
    }

    private let upstream: String
    private let client: UpstreamLogin.OAuthClient
    private let host: NodeHost
    private let thread = WorkThread("oauth")
    private var schedule = TokenSchedule(at: Clock.instant())
    private var rotation = RefreshTokenRotation()
    /// Tasks that wait for the token request in flight; nil if there is none.
    private var waiters: [UnsafeContinuation<Void, Never>]?
    private var timer: DeadlineTimer?

    init(_ client: UpstreamLogin.OAuthClient, of upstream: String, _ host: NodeHost) {
        (self.client, self.upstream, self.host) = (client, upstream, host)
    }

    deinit { thread.stopWithoutWaiting() }

    /// Keeps a token ready from now on, so that `status` shows a failure before any mail has to wait.
    func start() {
        guard timer == nil else { return }
        let loop = host.loop
        timer = DeadlineTimer(on: loop) { [weak self] in
            if let self { loop.spawnLocal { await self.renewIfDue() } }
        }
        timer?.scheduleToFire(by: schedule.nextRequestAt)
    }

    func stop() { timer.take()?.cancel() }

    /// - Parameter rejected: A token that the upstream has just rejected.
    func token(replacing rejected: Sensitive<String>?) async throws(TokenRequest.Failure) -> TokenSchedule.Token {
        if let rejected { schedule.recordTokenRejection(rejected, at: Clock.instant()) }
        if rejected != nil || schedule.token(at: Clock.instant()) == nil { await renewIfDue() }
        guard let token = schedule.token(at: Clock.instant()) else {
            throw schedule.failure ?? Failure("the token expired before it arrived", isPermanent: false)
        }
        return token
    }

    private func renewIfDue() async {
        guard waiters == nil else { return await withUnsafeContinuation { waiters?.append($0) } }
        defer { timer?.scheduleToFire(by: schedule.nextRequestAt) }
        let start = Clock.instant()
        guard start >= schedule.nextRequestAt, !host.isStopped else { return }
        waiters = []
        let (client, rotation) = (client, rotation)
        switch await thread.run({ Result { () throws(Failure) in try AccessTokens.fetch(client, rotation) } }) {
        case .success(let (grant, rotation)):
            if schedule.failure != nil { host.log.log("oauth-recovered", .info, [.init("upstream", upstream)]) }
            self.rotation = rotation
            schedule.recordGrant(grant, start: start)
        case .failure(let failure):
            host.log.log("oauth-failed", .warning, [.init("upstream", upstream), .init("reason", failure.text)])
            schedule.recordFailure(failure, at: Clock.instant())
        }
        for waiter in waiters.take() ?? [] { waiter.resume() }
    }

    /// Requests a token, and blocks. The secret files are read each time, so a new secret needs no reload.
    private static func fetch(_ client: UpstreamLogin.OAuthClient, _ last: RefreshTokenRotation) throws(Failure) -> (
        TokenRequest.Grant, RefreshTokenRotation
    ) {
        let inFile = try client.refreshTokenFile.map(readSecret).map { Sensitive($0) }
        let refreshToken = inFile == last.tokenInFile ? last.current : inFile
        let request = TokenRequest(
            clientID: client.id, clientSecret: try readSecret(client.secretFile), refreshToken: refreshToken?.revealed,
            scope: client.scope)
        var http = HTTPClient(timeout: .seconds(15), maximumResponseSize: 256 << 10)
        (http.caFile, http.contentType) = (client.caFile, "application/x-www-form-urlencoded")
        let response: (status: Int, body: [UInt8])
        do { response = try http.send(to: client.tokenURL, body: request.body) } catch {
            throw Failure(error.text, isPermanent: false)
        }
        let grant = try request.parseGrant(status: response.status, body: response.body)
        return (grant, RefreshTokenRotation(tokenInFile: inFile, current: grant.refreshToken ?? refreshToken))
    }

    private static func readSecret(_ path: String) throws(Failure) -> String {
        do { return String(decoding: try SecretFile.readText(path), as: UTF8.self) } catch {
            throw Failure(error.text, isPermanent: true)
        }
    }

    var problem: Problem? {
        guard let failure = schedule.failure else { return nil }
        let left = schedule.token(at: Clock.instant()).map { $0.expiry - Clock.instant() }
        return Problem(
            .oauthFailed, severity: .warning, subject: upstream,
            summary: "Baton cannot get an OAuth token for \(upstream) from \(client.tokenURL)",
            remoteReply: failure.text,
            effect: left.map { "none for \($0.shortDescription), while the current token is valid" }
                ?? "its mail uses the other upstreams or waits",
            automaticAction: "does not bounce mail because of this, and retries at least every 30 s",
            remedy: failure.isPermanent
                ? ["check the client ID, secret, refresh token and scope; a changed file needs no reload"]
                : ["check that this node can reach the token endpoint"]
        ).concerning(upstream: upstream)
    }
}
