package import Primitives

/// The current OAuth 2 access token of an upstream, and when to request the next one.
package struct TokenSchedule: Sendable {
    package struct Token: Hashable, Sendable {
        package var text: Sensitive<String>
        package var expiry: Instant
    }

    /// The minimum time between token requests after rejected logins. If the account is at fault, new tokens are rejected too.
    private static let rejectionRefreshInterval = Duration.seconds(10)
    private static let maximumRetryDelay = Duration.seconds(30)

    package private(set) var nextRequestAt: Instant
    /// Why the last request failed; nil if it succeeded.
    package private(set) var failure: TokenRequest.Failure?
    private var token: Token?
    private var failureCount = 0
    private var lastRejection: Instant?

    package init(at now: Instant) { nextRequestAt = now }

    package func token(at now: Instant) -> Token? { token.flatMap { now < $0.expiry ? $0 : nil } }

    /// The next token is requested after half of this one's lifetime. That leaves time for retries if the endpoint is down.
    ///
    /// - Parameter start: When the request was sent.
    package mutating func recordGrant(_ grant: TokenRequest.Grant, start: Instant) {
        token = Token(text: grant.accessToken, expiry: start + grant.lifetime * 0.9)
        nextRequestAt = start + grant.lifetime / 2
        (failure, failureCount) = (nil, 0)
    }

    package mutating func recordFailure(_ failure: TokenRequest.Failure, at now: Instant) {
        self.failure = failure
        nextRequestAt = now + min(.seconds(1 << min(failureCount, 5)), TokenSchedule.maximumRetryDelay)
        failureCount += 1
    }

    /// Schedules an immediate token request after the upstream rejected this token. The token stays in use until it is replaced.
    package mutating func recordTokenRejection(_ text: Sensitive<String>, at now: Instant) {
        guard text == token?.text, lastRejection.map({ now - $0 >= TokenSchedule.rejectionRefreshInterval }) ?? true
        else {
            return
        }
        (lastRejection, nextRequestAt) = (now, now)
    }
}
