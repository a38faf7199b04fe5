package import SMTP

/// The cause that an upstream's reply reports. The class is independent of whether the code is 4xx or 5xx.
package enum ReplyClass: String, CaseIterable, Hashable, Sendable {
    /// A 2xx with a caveat.
    case acceptedWithWarning = "accepted-with-warning"
    /// The mailbox exists but cannot accept mail now: it is full, over quota, locked or busy.
    case mailboxUnavailable = "mailbox-unavailable-transient"
    /// The first attempt was deferred on purpose; a later retry from the same IP address will be accepted.
    case greylisted
    /// A limit on rate, volume or connections was exceeded, or a sending quota is used up.
    case rateLimited = "rate-limited"
    /// The sending IP address, network or host is blocked or has a poor reputation. Another upstream may succeed.
    case policyBlock = "policy-block"
    /// The mailbox is unknown, is disabled, has moved, or may not receive external mail.
    case badRecipient = "bad-recipient"
    /// The recipient's domain or host does not exist or accepts no mail.
    case badDomain = "bad-domain"
    /// The message itself was rejected: spam, a virus, a URL, an attachment, its headers or its formatting.
    case content
    /// SPF, DKIM or DMARC failed, or the sender's address or domain was rejected.
    case senderAuthentication = "sender-authentication"
    /// The upstream denies Baton access: the login failed, relaying is denied, or the account is suspended.
    case relayDeniedOrAuthentication = "relay-denied-or-auth"
    /// The message is too large, or has too many recipients in one transaction, or too many headers or parts.
    case sizeOrLimits = "size-or-limits"
    /// An SMTP protocol error: bad syntax or sequence, an unsupported command, bare LF, TLS required, too many errors.
    case protocolFault = "protocol"
    /// An internal failure at the remote server: its disk, DNS, queue, timeouts or back end.
    case remoteFailure = "remote-failure"
    /// The reply gives no cause.
    case other
}

/// What a failure is attributed to. This decides whether the mail is retried, rerouted or bounced.
package enum FailureAttribution: String, CaseIterable, Hashable, Sendable {
    case recipient
    /// The recipient's domain.
    case domain
    case message
    /// The message has content that must not leave by any upstream: malware, protected data or a forbidden attachment.
    case forbidden
    /// The sender's address or domain.
    case sender
    /// The upstream's reputation or network.
    case upstream
    /// Baton's login at the upstream, or Baton's permission to relay through it.
    case access
    case pace
    /// The SMTP protocol or TLS.
    case connection
    /// An internal failure at the remote server.
    case destination
    /// The sending account is full, over its quota or blocked. Unlike `access`, this is never caused by one message.
    case account
    /// The number of simultaneous connections.
    case concurrency
    case nothing
}

extension FailureAttribution {
    /// Whether the upstream refuses to let Baton send, regardless of the recipient.
    package var deniesAccess: Bool { self == .access || self == .account }
    /// The upstream asks for less traffic.
    package var isThrottling: Bool { self == .pace || self == .concurrency }
}

extension ReplyClass {
    /// What a reply of this class is attributed to, unless its rule says otherwise.
    package var defaultAttribution: FailureAttribution {
        switch self {
        case .acceptedWithWarning, .greylisted, .other: .nothing
        case .mailboxUnavailable, .badRecipient: .recipient
        case .rateLimited: .pace
        case .policyBlock: .upstream
        case .badDomain: .domain
        case .content, .sizeOrLimits: .message
        case .senderAuthentication: .sender
        case .relayDeniedOrAuthentication: .access
        case .protocolFault: .connection
        case .remoteFailure: .destination
        }
    }
}

package struct Classification: Hashable, Sendable {
    package var replyClass: ReplyClass
    package var attribution: FailureAttribution
    /// The reason, for the operator: the matching rule as `file:line: pattern`, or the words that overrode it.
    package var matchExplanation: String
    /// Whether more than general wording supports the class: a status code, a standard phrase, or a provider's or user's rule.
    package var isCertain = false
    /// Whether the class rests on the word weights, and not on a rule.
    package var isGuessed = false
    /// Whether a reply of the class `content` calls the message spam, and does not merely cite a policy or a defect.
    package var mentionsSpam = false

    /// Whether the reply is consistent with a nonexistent address. False if the upstream, sender or message was blocked, the
    /// mailbox is full, or the recipient blocks the mail. Some providers wrongly report those cases as hard bounces.
    package func allowsHardBounce(status: EnhancedCode?) -> Bool {
        // From X.3 on, a status concerns the system, routing, protocol, content or policy (RFC 3463 §3).
        replyClass == .badRecipient || replyClass == .badDomain || attribution == .nothing && (status?.subject ?? 0) < 3
    }
}
