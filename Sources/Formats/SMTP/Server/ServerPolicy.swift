package import Primitives

/// What one session may do. The caller derives it from the configuration and the client's address before the greeting.
package struct ServerPolicy: Hashable, Sendable {
    /// Our name in the greeting, the reply to EHLO and `Received`; ASCII.
    package var hostname: [UInt8]
    /// The message size limit in bytes, as SIZE counts them (RFC 1870 §3).
    package var maximumMessageSize: UInt64
    /// Per message. RFC 5321 §4.5.3.1.8 requires at least 100.
    package var maximumRecipients: Int
    package var maximumMessagesPerSession: Int
    package var offersStartTLS: Bool
    /// Only EHLO, STARTTLS, NOOP and QUIT are accepted before TLS (RFC 3207 §4).
    package var requiresTLS: Bool
    /// Whether this client may send mail anywhere (`relayFrom`).
    package var mayRelay: Bool
    /// Appended to addresses without a domain from clients that may relay; empty for none.
    package var defaultAddressDomain: [UInt8] = []
    /// How to handle malformed mail from clients that may relay. Malformed mail from other clients is always rejected.
    package var malformed = ContentCollector.MalformedMailPolicy.reject
    /// Nil: AUTH is not offered.
    package var authentication: Authentication?
    /// Whether this client is a proxy that may use XCLIENT to name the real client.
    package var allowsXClient = false
    /// The lower-case domain that receives bounces and complaints about mail that Baton relayed; nil for none. Any client may send
    /// such reports to it, but no other mail.
    package var reportDomain: String?
    /// Whether DSN is offered, with which senders request delivery notifications (RFC 3461).
    package var offersDSN = true
    /// Whether REQUIRETLS is offered inside TLS, with which senders demand verified TLS for delivery (RFC 8689).
    package var offersRequireTLS = true
    /// How long clients that may relay can postpone delivery (FUTURERELEASE, RFC 4865); nil if that is not offered.
    package var futureReleaseLimit: FutureReleaseLimit?
    /// The recipient limit for mail from the null sender without a login. A genuine report has only one recipient.
    package var maximumNullSenderRecipients: Int
    /// Whether mail is rejected from a client that sends commands before it has received the required replies (RFC 5321 §4.3.1).
    package var refusesEarlyTalkers: Bool
    /// The session ends at this many client errors since the last accepted message.
    package var maximumErrors: Int
    /// The session ends at this many commands that transfer no mail, such as NOOP, since the last accepted message.
    package var maximumNonMailCommands: Int

    package init(
        hostname: String, maximumMessageSize: UInt64, maximumRecipients: Int = 1000,
        maximumMessagesPerSession: Int = .max, offersStartTLS: Bool = false, requiresTLS: Bool = false,
        mayRelay: Bool = false, reportDomain: String? = nil, maximumNullSenderRecipients: Int = .max,
        refusesEarlyTalkers: Bool = false, maximumErrors: Int = 20, maximumNonMailCommands: Int = 100
    ) {
        self.hostname = Array(hostname.utf8)
        self.maximumMessageSize = maximumMessageSize
        self.maximumRecipients = maximumRecipients
        self.maximumMessagesPerSession = maximumMessagesPerSession
        self.offersStartTLS = offersStartTLS
        self.requiresTLS = requiresTLS
        self.mayRelay = mayRelay
        self.reportDomain = reportDomain
        self.maximumNullSenderRecipients = maximumNullSenderRecipients
        self.refusesEarlyTalkers = refusesEarlyTalkers
        self.maximumErrors = maximumErrors
        self.maximumNonMailCommands = maximumNonMailCommands
    }
}

package struct FutureReleaseLimit: Hashable, Sendable {
    /// The maximum FUTURERELEASE delay, counted from the message's acceptance.
    package var maximumDelaySeconds: UInt32
    /// The latest release time, as EHLO announces it for the whole session.
    package var latestReleaseTime: WallTime

    package init(_ longest: Duration, now: WallTime) {
        maximumDelaySeconds = UInt32(clamping: longest.components.seconds)
        latestReleaseTime = now + longest
    }
}

extension ServerPolicy {
    /// The command line limit to pass to `CommandLineScanner`. It is higher where AUTH is configured.
    package var maximumLineLength: Int {
        authentication == nil ? CommandLineScanner.maximumLength : CommandLineScanner.maximumAuthenticationLength
    }

    /// AUTH on one listener (RFC 4954).
    package struct Authentication: Hashable, Sendable {
        /// No mail is accepted without a login, whatever the client's address.
        package var isRequired: Bool
        /// AUTH is offered before STARTTLS, so passwords may be sent unencrypted.
        package var isOfferedWithoutTLS: Bool
        /// In the order in which the EHLO reply lists them.
        package var mechanisms: [String]

        package init(isRequired: Bool, isOfferedWithoutTLS: Bool, mechanisms: [String]) {
            self.isRequired = isRequired
            self.isOfferedWithoutTLS = isOfferedWithoutTLS
            self.mechanisms = mechanisms
        }

        /// Without TLS, omits the `-PLUS` mechanisms, which bind to a TLS connection (RFC 5802 §6).
        func mechanisms(isTLS: Bool) -> [String] { isTLS ? mechanisms : mechanisms.filter { !$0.hasSuffix("-PLUS") } }
    }

    package func isForReportDomain(_ address: Address) -> Bool {
        guard let reportDomain else { return false }
        return address.domain.count == reportDomain.utf8.count && address.domainKey == reportDomain
    }

    package func isForReportDomain(_ envelope: Envelope) -> Bool {
        envelope.recipients.first.map { isForReportDomain($0) } ?? false
    }
}

package struct AuthenticatedUser: Hashable, Sendable {
    package var name: String
    /// In bytes; nil to use the server's limit.
    package var maximumMessageSize: UInt64?

    package init(name: String, maximumMessageSize: UInt64? = nil) {
        self.name = name
        self.maximumMessageSize = maximumMessageSize
    }
}

package struct ClientInfo: Hashable, Sendable {
    /// `192.0.2.1` or `2001:db8::1`, without port and brackets.
    package var address: [UInt8]
    /// The client's reverse DNS name, as a proxy gave it with XCLIENT; empty if unknown.
    package var name: [UInt8]
    /// Nil without TLS.
    package var tls: TLSInfo?

    package init(address: String, name: [UInt8] = [], tls: TLSInfo? = nil) {
        self.address = Array(address.utf8)
        self.name = name
        self.tls = tls
    }

    package var isTLS: Bool { tls != nil }
}

/// The negotiated TLS version and cipher, as OpenSSL names them: `TLSv1.3`, `TLS_AES_256_GCM_SHA384`.
package struct TLSInfo: Hashable, Sendable {
    package var version: [UInt8]
    package var cipher: [UInt8]
    /// Whether the client's certificate gives it the right to relay.
    package var mayRelay = false

    package init(version: String, cipher: String) {
        self.version = Array(version.utf8)
        self.cipher = Array(cipher.utf8)
    }
}

package struct ClientHello: Hashable, Sendable {
    /// A domain or an address literal, as the client gave it: printable ASCII.
    package var name: [UInt8]
    /// True for EHLO, false for HELO.
    package var isExtended: Bool
}
